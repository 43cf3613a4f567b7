"""deploy/kubernetes, rendered as `kubectl apply -k` does it."""
import functools
import json
import os
import re
import shutil
import subprocess
import tempfile

import yaml

import npm
from releases import COMMITS, LAST

HERE = os.path.dirname(os.path.abspath(__file__))
ROOT = os.path.dirname(os.path.dirname(HERE))
DEPLOY = os.path.join(ROOT, 'deploy', 'kubernetes')
CHART = os.path.join(ROOT, 'deploy', 'helm', 'weft')
OUT = os.path.join(ROOT, 'build', 'kubernetes-test')
OVERLAYS = sorted(os.listdir(os.path.join(DEPLOY, 'overlays')))


@functools.cache
def kubectl():
    """The installed one if it has kustomize 5, which Debian 12's has not; else a later Debian's."""
    path = shutil.which('kubectl')
    if path and b'Kustomize Version: v5' in subprocess.run([path, 'version', '--client'], capture_output=True).stdout:
        return path
    return subprocess.check_output([os.path.join(ROOT, 'tools', 'peers.sh'), 'kubectl'], text=True).strip()


def render_own(kustomization):
    """The objects of a user's kustomization, whose folder lies beside `deploy`."""
    with tempfile.TemporaryDirectory() as folder:
        shutil.copytree(DEPLOY, folder + '/deploy/kubernetes')
        os.mkdir(folder + '/own')
        with open(folder + '/own/kustomization.yaml', 'w') as f:
            json.dump(kustomization, f)
        return list(yaml.safe_load_all(subprocess.check_output([kubectl(), 'kustomize', folder + '/own'])))


def render(overlay, *components, **variables):
    """`variables` are merged into the ConfigMap."""
    settings = {'name': 'weft', 'behavior': 'merge', 'literals': ['%s=%s' % pair for pair in variables.items()]}
    return render_own({'resources': ['../deploy/kubernetes/overlays/' + overlay], 'configMapGenerator': [settings],
                       'components': ['../deploy/kubernetes/components/' + name for name in components]})


def unpack_released_chart(into, release=LAST):
    """Returns its path."""
    files = subprocess.check_output(['git', '-c', 'safe.directory=' + ROOT, 'archive', COMMITS[release], 'deploy/helm'],
                                    cwd=ROOT)
    subprocess.run(['tar', '-x', '-C', into], input=files, check=True)
    return os.path.join(into, 'deploy', 'helm', 'weft')


def objections(objects):
    """What the schemas of Kubernetes and the Prometheus Operator have against these, in one list (schemas.js)."""
    npm.install(HERE, OUT)
    out = subprocess.check_output(['node', os.path.join(OUT, 'schemas.js')], input=json.dumps(objects).encode())
    return sum(json.loads(out), [])


def find(objects, kind, name='weft'):
    """The one that is called so, or so and a hash."""
    found, = [x for x in objects if x['kind'] == kind and (
        x['metadata']['name'] == name or kind == 'ConfigMap' and x['metadata']['name'].startswith(name + '-'))]
    return found


def pod_of(objects):
    return find(objects, 'StatefulSet')['spec']['template']


def container_of(objects):
    container, = pod_of(objects)['spec']['containers']
    return container


def port_of(container, port):
    """The number of one that may be named."""
    return port if isinstance(port, int) else {x['name']: x['containerPort'] for x in container['ports']}[port]


def size_of(text):
    number, unit = re.fullmatch(r'(\d+)(mb|gb|Mi|Gi)', text).groups()
    return int(number) << {'m': 20, 'g': 30}[unit[0].lower()]


def selects(selector, labels):
    return bool(selector) and selector.items() <= labels.items()
