"""How to obtain and start the test suites of client libraries. Their files stay in the cache of tools/peers.sh.

Tests for Sentinel, Redis Cluster's administration and TLS are left out: they need other servers. So are those for
Redis's modules, except JSON and Bloom filters.
"""
import dataclasses
import glob
import os
import re
import shutil
import subprocess

import debian_archive
import npm

HERE = os.path.dirname(os.path.abspath(__file__))
STABLE = 'trixie'
TESTING = 'forky'   # its versions change, so CI must not use it


@dataclasses.dataclass
class Suite:
    """`command` runs in `directory`, and writes JUnit XML to the path that replaces {junit} in its words. {version} is
    the server's `redis_version` without the patch level."""
    directory: str
    command: list
    has_replica: bool = False       # on port 6380
    topology: str = None


def _python():
    done = subprocess.run([os.path.join(HERE, '..', '..', 'tools', 'peers.sh'), 'pytest'], capture_output=True,
                          text=True)
    if done.returncode:
        raise debian_archive.Unavailable(done.stderr.strip())
    return done.stdout.strip()


def _pytest(release, protocol, *words, has_replica=False):
    source = debian_archive.cached(
        'redis-py-' + release, lambda into: debian_archive.unpack_source(release, 'python-redis', '', into))
    return Suite(source, [
        _python(), '-B', '-m', 'pytest', '--protocol=%d' % protocol, '--junit-xml={junit}', '-q', '--tb=short',
        '-p', 'no:cacheprovider', '--timeout=120', '--continue-on-collection-errors', *words], has_replica)


def redis_py(protocol):
    others = ('bloom', 'json', 'search', 'timeseries', 'vsets', 'sentinel', 'cluster', 'scenario')
    return _pytest(
        TESTING, protocol, 'tests', '-m', 'not onlycluster and not redismod and not ssl and not cp_integration',
        *('--ignore-glob=*/test_%s*' % name for name in others), has_replica=True)


GO_PACKAGES = '''golang-1.??-go golang-1.??-src golang-github-cespare-xxhash-v2-dev
    golang-github-dgryski-go-rendezvous-dev golang-github-onsi-ginkgo-v2-dev golang-gomega-dev golang-golang-x-sys-dev
    golang-golang-x-net-dev golang-golang-x-text-dev golang-golang-x-tools-dev golang-golang-x-sync-dev
    golang-golang-x-mod-dev golang-github-go-logr-logr-dev
    golang-github-google-go-cmp-dev golang-gopkg-yaml.v3-dev golang-github-masterminds-semver-dev'''.split()


def _build_go_redis(into):
    root = os.path.join(into, 'root')
    debian_archive.unpack_packages(TESTING, GO_PACKAGES, root)
    source = os.path.join(root, 'usr/share/gocode/src/github.com/redis/go-redis/v9')
    debian_archive.unpack_source(TESTING, 'golang-github-redis-go-redis', '9', source)
    # The tests import a fork of Ginkgo and Gomega, and Debian has the originals.
    for path in glob.glob(os.path.join(source, '*_test.go')):
        with open(path, encoding='utf-8') as f:
            text = f.read()
        with open(path, 'w', encoding='utf-8') as f:
            f.write(re.sub(r'"github\.com/bsm/(ginkgo|gomega)', r'"github.com/onsi/\1', text))
    go_root = max(glob.glob(os.path.join(root, 'usr/lib/go-1.*')))
    environment = dict(os.environ, GOROOT=go_root, GOPATH=os.path.join(root, 'usr/share/gocode'), GO111MODULE='off',
                       GOPROXY='off', GOTOOLCHAIN='local', CGO_ENABLED='0',
                       XDG_CONFIG_HOME=os.path.join(root, 'config'))
    environment.setdefault('GOCACHE', os.path.join(root, 'cache'))
    subprocess.run([os.path.join(go_root, 'bin/go'), 'test', '-c', '-vet=off', '-o', os.path.join(into, 'redis.test')],
                   cwd=source, env=environment, check=True)
    shutil.rmtree(root)


def _ginkgo(*words):
    """RE_CLUSTER keeps the suite from looking for its Sentinels and its cluster."""
    return Suite(debian_archive.cached('go-redis', _build_go_redis), [
        'env', 'RE_CLUSTER=true', 'REDIS_VERSION={version}', './redis.test', '-test.v',
        '-ginkgo.junit-report={junit}', '-ginkgo.seed=1', '-ginkgo.no-color', *words])


def go_redis():
    return _ginkgo(
        '-test.run=^Test', '-ginkgo.label-filter=!(json || search || probabilistic || timeseries || vectorset)',
        '-ginkgo.skip=ClusterClient|cluster races|Sentinel|Ring|RediSearch|FT.HYBRID')


SUITES = {'redis-py-resp2': lambda: redis_py(2), 'redis-py-resp3': lambda: redis_py(3), 'go-redis': go_redis}


# ---- JSON and Bloom filters, for modules.py ----

def redis_py_modules(protocol):
    files = ['tests/%stest_%s.py' % (style, name) for style in ('', 'test_asyncio/') for name in ('json', 'bloom')]
    return _pytest(STABLE, protocol, *files, '--redis-mod-url=redis://localhost:6379', '-k', 'test_json or test_bf_')


def node_redis_modules():
    """From a stable release of Debian, because node/ fits version 4 only."""
    source = debian_archive.cached('node-redis', lambda into: debian_archive.unpack_source(
        STABLE, 'node-redis', '4', into, kept=('packages/json/', 'packages/bloom/')))
    runner = os.path.join(HERE, '..', '..', 'build', 'node-redis-suite')
    npm.install(os.path.join(HERE, 'node'), runner)
    return Suite(source, ['node', '--test-reporter=junit', '--test-reporter-destination={junit}',
                          os.path.join(runner, 'specs.js'), 'packages/json/lib/commands',
                          'packages/bloom/lib/commands/bloom'])


def go_redis_modules():
    return _ginkgo('-test.run=^TestGinkgoSuite$', '-ginkgo.label-filter=json || bloom')


def is_module_test(name):
    """Ginkgo also reports its hooks, and the tests that its filter has left out."""
    return not name.startswith('go-redis [') or re.search(r'(\[|, )(json|bloom)[],]', name) is not None


MODULE_SUITES = {'modules-redis-py-resp2': lambda: redis_py_modules(2),
                 'modules-redis-py-resp3': lambda: redis_py_modules(3),
                 'modules-node-redis': node_redis_modules}
# No stable release of Debian has go-redis 9, so run.py runs these, outside CI.
TESTING_MODULE_SUITES = {'modules-go-redis': go_redis_modules}
