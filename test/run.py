#!/usr/bin/python3
"""Runs everything that `make test` promises: the unit programs, then the black-box suites, and counts.

    test/run.py [--server PATH] [--jobs N] [--list] [name ...]        a name runs the suites whose name starts so
    test/run.py --cut --server PATH [--unit-dir DIR]                  only CUT, for another build of the server

SUITES below is the one table of suites. Every suite is a program that ends with a line "N passed, N failed" and a
status other than 0 if something failed; a program that does not is counted as one failure. Logs go to
build/test-logs/. A suite reports what it cannot test in lines that start with "skipped", and the summary repeats them
all. The last line is "N passed, N failed", the sum.

Each suite runs once, beside others: a failure is never retried, and no suite may depend on having a CPU to itself.
"""
import argparse
import collections
import concurrent.futures
import glob
import os
import queue
import re
import signal
import subprocess
import sys
import threading
import time

ROOT = os.path.dirname(os.path.dirname(os.path.abspath(__file__)))
PY = '/usr/bin/python3' if os.path.exists('/usr/bin/python3') else sys.executable
LOGS = os.path.join(ROOT, 'build', 'test-logs')

# (name, about how many seconds it takes, program and its arguments). {server} is the binary under test.
# The seconds only decide the order: the longest start first, so that none is left running alone at the end.
SUITES = [
    ('differential-1', 15, 'test/differential/run.py --server {server} --shards 1 --commands 25000 --seed '
     '1487308887 --lenient-encodings'),
    ('differential-4', 15, 'test/differential/run.py --server {server} --shards 4 --commands 25000 --seed '
     '699035699 --lenient-encodings'),
    ('events-1', 10, 'test/differential/run.py --events --server {server} --shards 1 --commands 8000 --seed 77 '
     '--lenient-encodings'),
    ('events-4', 10, 'test/differential/run.py --events --server {server} --shards 4 --commands 8000 --seed 78 '
     '--lenient-encodings'),
    ('differential-redis88', 5, 'test/differential/run.py --peer redis88 --events --server {server} --shards 2 '
     '--commands 8000 --seed 88 --lenient-encodings'),
    ('differential-valkey9', 5, 'test/differential/run.py --peer valkey9 --events --server {server} --shards 2 '
     '--commands 5000 --seed 91 --lenient-encodings'),
    ('differential-selftest', 10, 'test/differential/selftest.py'),
    ('tcl', 90, 'test/tcl/run.py --server {server} --jobs 2 --short'),
    ('debug', 5, 'test/blackbox/commands/debug_test.py --server {server} --shards 2'),
    ('replication-stream', 5, 'test/blackbox/migration/replication_stream_test.py --server {server} --shards 2'),
    ('client-suites-verdict', 1, 'test/client_suites/verdict_test.py --server {server}'),
    ('client-redis-cli', 10, 'test/clients/redis_cli_test.py --server {server} --shards 2'),
    ('client-redis-py', 10, 'test/clients/redis_py_test.py --server {server} --shards 2'),
    ('client-node', 10, 'test/clients/node_test.py --server {server} --shards 2'),
    ('client-cluster', 20, 'test/clients/cluster_test.py --server {server} --shards 2'),
    ('slots', 10, 'test/blackbox/cluster/slots_test.py --server {server} --shards 2'),
    ('sentinel', 25, 'test/blackbox/cluster/sentinel_test.py --server {server} --shards 2'),
    ('sentinel-port', 25, 'test/blackbox/cluster/sentinel_port_test.py --server {server} --shards 2'),
    ('primaries', 10, 'test/blackbox/cluster/primaries_test.py --server {server} --shards 2'),
    ('shared-settings', 30, 'test/blackbox/cluster/shared_settings_test.py --server {server} --shards 2'),
    ('secret-rotation', 15, 'test/blackbox/cluster/secret_rotation_test.py --server {server} --shards 2'),
    ('whole-backup', 35, 'test/blackbox/placement/whole_backup_test.py --server {server} --shards 2'),
    ('waitaof', 20, 'test/blackbox/persistence/waitaof_test.py --server {server} --shards 2'),
    ('witness', 30, 'test/blackbox/home/witness_test.py --server {server} --shards 2'),
    ('home-keyspace', 30, 'test/blackbox/home/home_keyspace_test.py --server {server} --shards 2'),
    ('home-observe', 20, 'test/blackbox/home/home_observe_test.py --server {server} --shards 2'),
    ('apps-sentinel', 30, 'test/apps/sentinel_test.py --server {server} --shards 2'),
    ('apps-cluster', 60, 'test/apps/cluster_test.py --server {server} --shards 2'),
    ('cluster-map', 5, 'test/blackbox/placement/cluster_map_test.py --server {server} --shards 2'),
    ('apps', 30, 'test/apps/run.py --server {server} --shards 4'),
    ('client-benchmark', 10, 'test/clients/benchmark_test.py --server {server}'),
    ('wire', 10, 'test/blackbox/clients/wire_test.py --server {server} --shards 2'),
    ('wire-differential', 10, 'test/blackbox/clients/wire_differential_test.py --server {server} --shards 2'),
    ('tls', 25, 'test/blackbox/clients/tls_test.py --server {server} --shards 2'),
    ('tls-links', 60, 'test/blackbox/cluster/tls_links_test.py --server {server} --shards 2'),
    ('http', 10, 'test/blackbox/telemetry/http_test.py --server {server} --shards 2'),
    ('prometheus', 10, 'test/blackbox/telemetry/prometheus_test.py --server {server} --shards 2'),
    ('concurrency-1', 10, 'test/blackbox/shards/concurrency_test.py --server {server} --shards 1'),
    ('concurrency-4', 10, 'test/blackbox/shards/concurrency_test.py --server {server} --shards 4'),
    ('concurrency-selftest', 10, 'test/blackbox/shards/selftest.py'),
    ('blocking-1', 10, 'test/blackbox/clients/blocking_test.py --server {server} --shards 1'),
    ('blocking-4', 10, 'test/blackbox/clients/blocking_test.py --server {server} --shards 4'),
    ('acl-1', 10, 'test/blackbox/clients/acl_test.py --server {server} --shards 1'),
    ('acl-4', 10, 'test/blackbox/clients/acl_test.py --server {server} --shards 4'),
    ('valkey', 5, 'test/blackbox/clients/valkey_test.py --server {server} --shards 2'),
    ('migrate', 10, 'test/blackbox/migration/migrate_test.py --server {server} --shards 2'),
    ('top', 10, 'test/blackbox/telemetry/top_test.py --server {server} --shards 3'),
    ('limits', 25, 'test/blackbox/clients/limits_test.py --server {server} --shards 2'),
    ('pubsub-1', 10, 'test/blackbox/clients/pubsub_test.py --server {server} --shards 1'),
    ('pubsub-4', 10, 'test/blackbox/clients/pubsub_test.py --server {server} --shards 4'),
    ('race', 90, 'test/blackbox/shards/race_test.py --shards 4'),
    ('persistence', 60, 'test/blackbox/persistence/persistence_test.py --server {server} --shards 2'),
    ('member-files', 10, 'test/blackbox/cluster/member_files_test.py --server {server} --shards 2'),
    ('stop-start', 20, 'test/blackbox/persistence/stop_start_test.py --server {server} --shards 2'),
    ('data-directory', 10, 'test/blackbox/persistence/data_directory_test.py --server {server} --shards 2'),
    ('archive-cluster', 30, 'test/blackbox/archive/archive_cluster_test.py --server {server} --shards 2'),
    ('archive-shares', 60, 'test/blackbox/archive/archive_shares_test.py --server {server} --shards 2'),
    ('archive', 60, 'test/blackbox/archive/archive_test.py --server {server} --shards 2'),
    ('cluster-1', 15, 'test/blackbox/cluster/cluster_test.py --server {server} --shards 1 a_partition_heals '
     'a_newcomer_joins_under_load a_lost_node_gives_back removals_and_deadlines_return_from_the_log wait_counts_nodes '
     'a_session_waits_for_what_is_missing transactions_of_others_appear_at_once messages_reach_all_nodes'),
    ('cluster-2', 100, 'test/blackbox/cluster/cluster_test.py --server {server} --shards 2'),
    ('export', 60, 'test/blackbox/telemetry/export_test.py --server {server} --shards 2'),
    ('otlp-delta', 15, 'test/blackbox/telemetry/otlp_delta_test.py --server {server} --shards 2'),
    ('claims', 25, 'test/blackbox/home/claims_test.py --server {server} --shards 2'),
    ('presets', 25, 'test/blackbox/home/presets_test.py --server {server} --shards 2'),
    ('links', 50, 'test/blackbox/cluster/links_test.py --server {server} --shards 2'),
    ('cluster-observe', 40, 'test/blackbox/cluster/cluster_observe_test.py --server {server} --shards 2'),
    ('member', 20, 'test/blackbox/cluster/member_test.py --server {server} --shards 2'),
    ('restart', 100, 'test/blackbox/cluster/restart_test.py --server {server} --shards 2'),
    ('outage', 40, 'test/blackbox/cluster/outage_test.py --server {server} --shards 2'),
    ('forwarding', 20, 'test/blackbox/placement/forwarding_test.py --server {server} --shards 2'),
    ('newer-values', 5, 'test/blackbox/commands/newer_values_test.py --server {server} --shards 2'),
    ('forwarding-moves', 10, 'test/blackbox/placement/forwarding_moves_test.py --server {server} --shards 2'),
    ('hot-replicas', 10, 'test/blackbox/placement/hot_replicas_test.py --server {server} --shards 2'),
    ('holder-choice', 30, 'test/blackbox/placement/holder_choice_test.py --server {server} --shards 2'),
    ('relay', 20, 'test/blackbox/placement/relay_test.py --server {server} --shards 2'),
    ('tokens', 10, 'test/blackbox/placement/tokens_test.py --server {server} --shards 2'),
    ('shared-eviction', 40, 'test/blackbox/memory/shared_eviction_test.py --server {server} --shards 2'),
    ('tracking', 10, 'test/blackbox/clients/tracking_test.py --server {server} --shards 2'),
    ('home-storage', 70, 'test/blackbox/home/home_storage_test.py --server {server} --shards 2'),
    ('home-recovery', 110, 'test/blackbox/home/home_recovery_test.py --server {server} --shards 2'),
    ('home-routes', 40, 'test/blackbox/home/home_routes_test.py --server {server} --shards 2'),
    ('slow-links', 30, 'test/blackbox/cluster/slow_links_test.py --server {server} --shards 2'),
    ('home-copy', 50, 'test/blackbox/home/home_copy_test.py --server {server} --shards 2'),
    ('home', 90, 'test/blackbox/home/home_test.py --server {server} --shards 2'),
    ('home-clients', 50, 'test/blackbox/home/home_clients_test.py --server {server} --shards 2'),
    ('home-moves', 60, 'test/blackbox/home/home_moves_test.py --server {server} --shards 2'),
    ('shared-config', 60, 'test/blackbox/cluster/shared_config_test.py --server {server} --shards 2'),
    ('backup', 70, 'test/blackbox/archive/backup_test.py --server {server} --shards 2'),
    ('placement', 30, 'test/blackbox/placement/placement_test.py --server {server} --shards 2'),
    ('placement-observe', 20, 'test/blackbox/placement/placement_observe_test.py --server {server} --shards 2'),
    ('network', 20, 'test/blackbox/cluster/network_test.py --server {server} --shards 2'),
    ('dump', 10, 'test/blackbox/commands/dump_test.py --server {server} --shards 2'),
    ('load', 10, 'test/blackbox/persistence/load_test.py --server {server} --shards 3'),
    ('import', 5, 'test/blackbox/migration/import_test.py --server {server} --shards 3'),
    ('keydb', 3, 'test/blackbox/migration/keydb_test.py --server {server} --shards 3'),
    ('redis-cluster', 10, 'test/blackbox/migration/redis_cluster_test.py --server {server} --shards 2'),
    ('compare', 5, 'test/blackbox/migration/compare_test.py --server {server} --shards 1'),
    ('replica', 60, 'test/blackbox/migration/replica_test.py --server {server} --shards 2'),
    ('round-trip', 5, 'test/blackbox/migration/round_trip_test.py --server {server} --shards 2'),
    ('followers-1', 10, 'test/blackbox/migration/followers_test.py --server {server} --shards 1 redis_7_follows '
     'redis_8_and_valkey_9_follow'),
    ('followers-4', 60, 'test/blackbox/migration/followers_test.py --server {server} --shards 4'),
    ('script', 25, 'test/blackbox/commands/script_test.py --server {server}'),
    ('functions', 3, 'test/blackbox/scripting/functions_test.py --server {server} --shards 4'),
    ('libraries', 8, 'test/blackbox/scripting/libraries_test.py --server {server} --shards 3'),
    ('eval-1', 10, 'test/blackbox/scripting/eval_test.py --server {server} --shards 1'),
    ('eval-4', 10, 'test/blackbox/scripting/eval_test.py --server {server} --shards 4'),
    ('stream', 10, 'test/blackbox/commands/stream_test.py --server {server}'),
    ('stream-newer', 10, 'test/blackbox/commands/stream_newer_test.py --server {server} --shards 2'),
    ('stream-group', 10, 'test/blackbox/commands/stream_group_test.py --server {server} --shards 2'),
    ('make', 5, 'test/counted.py test/make_test.py'),
    ('install', 30, 'test/counted.py test/install_test.py'),
    ('deps', 2, 'test/counted.py test/deps_test.py'),
    ('kubernetes-manifests', 10, 'test/kubernetes/manifests_test.py --server {server}'),
    ('kubernetes-chart', 5, 'test/kubernetes/chart_test.py --server {server}'),
    ('kubernetes-spreading', 1, 'test/kubernetes/spreading_test.py --server {server}'),
    ('kubernetes-pre-stop', 15, 'test/kubernetes/pre_stop_test.py --server {server} --shards 1'),
    ('kubernetes-life', 60, 'test/kubernetes/life_test.py --server {server}'),
    ('command-table', 10, 'test/counted.py test/blackbox/commands/command_table_test.py'),
    ('bench', 10, 'test/counted.py test/bench_test.py'),
    ('bench-traces', 1, 'test/counted.py test/bench_traces_test.py'),
    ('containers', 10, 'test/counted.py test/containers_test.py'),
    ('adoption', 10, 'test/blackbox/cluster/adoption_test.py --server {server} --shards 2'),
    ('released-names', 10, 'test/released/names_test.py --server {server}'),
    ('released-stored', 30, 'test/released/stored_test.py --server {server}'),
    ('lint', 10, 'test/counted.py test/lint_test.py'),
    ('check-docs', 5, 'test/counted.py test/check_docs_test.py'),
    ('layers', 5, 'test/counted.py test/layers_test.py'),
    ('quickstart', 15, 'test/docs/quickstart_test.py --server {server}'),
    ('topologies', 15, 'test/docs/topology_test.py --server {server} --shards 2'),
    ('mutants', 10, 'test/counted.py test/mutants_test.py'),
    ('client-counts', 2, 'test/blackbox/clients/client_counts_test.py --server {server} --shards 2'),
    ('client-info', 1, 'test/blackbox/clients/client_info_test.py --server {server} --shards 2'),
    ('hash-set', 10, 'test/blackbox/commands/hash_set_test.py --server {server} --shards 2'),
    ('gather', 10, 'test/blackbox/shards/gather_test.py --server {server}'),
    ('large-values', 5, 'test/blackbox/clients/large_values_test.py --server {server} --shards 2'),
    ('confined-scripts', 5, 'test/blackbox/scripting/confined_scripts_test.py --server {server}'),
    ('string', 10, 'test/blackbox/commands/string_test.py --server {server} --shards 2'),
    ('model', 10, 'test/sim/model_test.py --seeds 3 --seed 1 --lies 8'),
    ('console', 50, 'test/console/run.py --server {server}'),
    ('trace-page', 40, 'test/sim/trace_page_test.py firstsight failure escapes odd'),
    ('maelstrom', 40, 'test/maelstrom/run.py'),
    ('maelstrom-selftest', 10, 'test/maelstrom/run.py --selftest'),
    ('cluster-causal', 10, 'test/blackbox/cluster/cluster_causal_test.py --server {server} --shards 2'),
    ('cluster-fold', 10, 'test/blackbox/cluster/cluster_fold_test.py --server {server} --shards 2'),
    ('forward', 5, 'test/blackbox/upgrade/forward_test.py --server {server} --shards 2'),
    ('cluster-large-join', 5, 'test/blackbox/cluster/cluster_large_join_test.py --server {server} --shards 2'),
    ('maelstrom-cluster', 40, 'test/maelstrom/cluster.py --short'),
    ('maelstrom-cluster-selftest', 10, 'test/maelstrom/cluster_selftest.py'),
    ('sim', 90, 'test/sim/sim_test.py'),
    ('sim-scenarios', 30, 'test/sim/scenario_test.py'),
    ('sim-tape', 10, 'test/sim/tape_replay.py --seeds 5 --first-seed 12'),
    ('spin', 55, 'test/spin/run.py'),
    ('metrics', 25, 'test/blackbox/telemetry/metrics_test.py --server {server} --shards 2'),
    ('doctor', 50, 'test/blackbox/telemetry/doctor_test.py --server {server} --shards 2'),
    ('parity', 10, 'test/blackbox/commands/parity_test.py --server {server}'),
    ('server-commands-1', 10, 'test/blackbox/commands/server_commands_test.py --server {server} --shards 1'),
    ('server-commands-4', 10, 'test/blackbox/commands/server_commands_test.py --server {server} --shards 4'),
    ('config', 10, 'test/blackbox/config/config_test.py --server {server} --shards 3'),
    ('config-warnings', 2, 'test/blackbox/config/config_warnings_test.py --server {server}'),
    ('config-files', 10, 'test/blackbox/config/config_files_test.py --server {server}'),
    ('tunable', 10, 'test/blackbox/config/tunable_test.py --server {server} --shards 2'),
    ('tune', 40, 'test/counted.py test/tune_test.py'),
    ('tune-node', 40, 'test/blackbox/config/tune_node_test.py --server {server} --shards 2'),
    ('notify', 25, 'test/blackbox/config/notify_test.py --server {server} --shards 2'),
    ('start', 10, 'test/blackbox/config/start_test.py --server {server}'),
    ('environment', 10, 'test/blackbox/config/environment_test.py --server {server}'),
    ('eviction', 3, 'test/blackbox/memory/eviction_test.py --server {server} --shards 2'),
    ('memory', 40, 'test/blackbox/memory/memory_test.py --server {server}'),
    ('s3', 80, 'test/blackbox/archive/s3_test.py --server {server} --shards 1'),
    ('cloud', 15, 'test/blackbox/archive/cloud_test.py --server {server} --shards 2'),
    ('fairness', 10, 'test/blackbox/shards/fairness_test.py --server {server} --shards 4'),
    ('lazyfree', 10, 'test/blackbox/memory/lazyfree_test.py --server {server}'),
    ('expiry', 10, 'test/blackbox/memory/expiry_test.py --server {server}'),
    ('reshard', 10, 'test/blackbox/shards/reshard_test.py --server {server}'),
]
assert all(len(row) == 3 for row in SUITES), 'a row of SUITES is (name, seconds, command)'
# These run on epoll, which is what a container gets. The others use io_uring where the kernel allows it.
ON_EPOLL = {
    'acl-1', 'apps', 'apps-sentinel', 'archive-cluster', 'blocking-4', 'client-benchmark', 'client-cluster',
    'client-redis-py', 'cluster-1', 'cluster-causal', 'concurrency-1', 'console', 'differential-1',
    'differential-valkey9', 'eval-4', 'events-4', 'export', 'followers-1', 'forwarding-moves', 'gather', 'home-clients',
    'home-storage', 'limits', 'links', 'load', 'member-files', 'migrate', 'network', 'placement', 'prometheus',
    'pubsub-1', 'replica', 'restart', 'server-commands-1', 'slots', 'stop-start', 'tracking', 'wire-differential',
}
# For the server with sanitizers and the one in the package: a broad choice that takes little CPU time. Here each suite
# gets the I/O backend that it does not get in `make test`.
CUT = {
    'acl-4', 'archive-cluster', 'blocking-4', 'client-redis-py', 'cluster-1', 'config', 'differential-valkey9', 'dump',
    'eval-4', 'eviction', 'forwarding', 'functions', 'home-clients', 'home-copy', 'hot-replicas', 'http', 'import',
    'large-values', 'member-files', 'pubsub-4', 'released-stored', 'round-trip', 'server-commands-4', 'slow-links',
    'sentinel-port', 'shared-settings', 'tls', 'tracking', 'whole-backup', 'wire',
}
assert ON_EPOLL | CUT <= {row[0] for row in SUITES}, 'ON_EPOLL and CUT name rows of SUITES'
UNIT_SECONDS = 5
HUNG_S = 1200     # a program that runs this long is killed and counts as failed
PORTS_PER_JOB = 1000
MAX_JOBS = 10     # their ports stay below those that the kernel assigns
COUNT = re.compile(r'^(\d+) passed, (\d+) failed[ \t\r]*$', re.M)


Result = collections.namedtuple('Result', 'name passed failed text seconds cpu_s')

_children = set()
_lock = threading.Lock()


def kill_group(child):
    try:
        os.killpg(child.pid, signal.SIGKILL)
    except ProcessLookupError:
        pass


def run_program(name, words, env=None):
    """Runs one program in its own process group; (output, exit status, what went wrong or None, seconds, CPU
    seconds)."""
    began = time.monotonic()
    log_path = os.path.join(LOGS, name + '.log')
    with open(log_path, 'wb') as log:
        child = subprocess.Popen(words, cwd=ROOT, stdin=subprocess.DEVNULL, stdout=log, stderr=subprocess.STDOUT,
                                 env=env, start_new_session=True)
    with _lock:
        _children.add(child)
    watchdog = threading.Timer(HUNG_S, kill_group, [child])
    watchdog.start()
    _, status, usage = os.wait4(child.pid, 0)
    child.returncode = os.waitstatus_to_exitcode(status)
    watchdog.cancel()
    kill_group(child)     # what the program left behind ends with it
    with _lock:
        _children.discard(child)
    seconds = time.monotonic() - began
    trouble = 'killed after %d s' % HUNG_S if seconds >= HUNG_S else None
    with open(log_path, encoding='utf-8', errors='replace') as log:
        return log.read(), child.returncode, trouble, seconds, usage.ru_utime + usage.ru_stime


def run_unit(path):
    """One cmocka program: its own summary on stderr is counted."""
    name = 'unit-' + os.path.basename(path) + ('-limits' if '/build/sim/' in path else '')
    text, status, trouble, seconds, cpu_s = run_program(name, [path])
    passed = sum(int(n) for n in re.findall(r'^\[  PASSED  \] (?:[^:\n]*: )?(\d+) test', text, re.M))
    failed = sum(int(n) for n in re.findall(r'^\[  FAILED  \] (?:[^:\n]*: )?(\d+) test\(s\), listed', text, re.M))
    if trouble or (status != 0 and not failed) or not passed + failed:
        failed += 1
        text += '\n%s: %s\n' % (name, trouble or 'exit status %s, %d tests counted' % (status, passed))
    return Result(name, passed, failed, text, seconds, cpu_s)


def run_suite(suite, server, port_base, on_epoll):
    name, _, words = suite
    words = [PY] + [w.format(server=server) for w in words.split()]
    env = dict(os.environ, WEFT_TEST_PORT=str(port_base), PYTHONUNBUFFERED='1', PYTHONHASHSEED='0')
    if on_epoll:
        env.setdefault('WEFT_IO', 'epoll')
    text, status, trouble, seconds, cpu_s = run_program(name, words, env)
    counts = COUNT.findall(text)
    last = text.strip().split('\n')[-1] if text.strip() else ''
    if trouble is None and counts and COUNT.match(last):
        passed, failed = map(int, counts[-1])
        if status != 0 and failed == 0:
            failed = 1
            text += '\n%s: exit status %s though nothing failed\n' % (name, status)
    else:
        # Cut short: what it reported so far does not count as passed.
        passed, failed = 0, 1
        text += '\n%s: %s\n' % (name, trouble or 'ended with status %s without a count' % status)
    return Result(name, passed, failed, text, seconds, cpu_s)


def show(result, failures):
    print('%-34s %6d passed %4d failed %7.1f s %6.1f s of CPU' % (
        result.name, result.passed, result.failed, result.seconds, result.cpu_s), flush=True)
    if result.failed:
        failures.append(result)


def skips_of(result):
    """What a program has skipped, each once. cmocka gives names without reasons, and they share a line."""
    lines = re.findall(r'^[ \t]*skipped:? (.*)', result.text, re.M)
    cmocka = dict.fromkeys(re.findall(r'^\[  SKIPPED \] (\w+)$', result.text, re.M))
    return list(dict.fromkeys(lines)) + ([', '.join(cmocka)] if cmocka else [])


def main():
    parser = argparse.ArgumentParser()
    parser.add_argument('--server', default=os.path.join(ROOT, 'build', 'weft-server'))
    parser.add_argument('--jobs', type=int, default=min(MAX_JOBS, 3 * len(os.sched_getaffinity(0))),
                        help='programs at a time; three per CPU by default, since many suites mostly wait')
    parser.add_argument('--unit-dir', help='the unit programs of another build mode')
    parser.add_argument('--cut', action='store_true', help='only the suites of CUT, and the programs of --unit-dir')
    parser.add_argument('--list', action='store_true')
    parser.add_argument('names', nargs='*')
    options = parser.parse_args()
    # The simulator's build has some unit programs again, with drawn limits (src/types/limits.h).
    regular = [] if options.cut else [os.path.join(ROOT, 'build', mode, 'test', 'unit') for mode in ('release', 'sim')]
    folders = [os.path.abspath(options.unit_dir)] if options.unit_dir else regular
    units = sorted(p for folder in folders for p in glob.glob(os.path.join(folder, '*_test')) if os.access(p, os.X_OK))
    if options.unit_dir and not units:
        parser.error('no unit programs in ' + options.unit_dir)

    def wanted(name):
        return not options.names or any(name.startswith(n) for n in options.names)

    units = [u for u in units if wanted('unit-' + os.path.basename(u))]
    suites = [s for s in SUITES if wanted(s[0]) and (s[0] in CUT or not options.cut)]
    if options.list:
        print('\n'.join(['unit-' + os.path.basename(u) for u in units] + [s[0] for s in suites]))
        return 0
    os.makedirs(LOGS, exist_ok=True)
    results, failures = [], []
    began = time.monotonic()
    if suites:
        # The real server to compare with is unpacked once, before the suites need it.
        sys.path.insert(0, os.path.join(ROOT, 'test', 'support'))
        import server as servers
        reference = servers.find_reference()
        if reference:
            os.environ['WEFT_REFERENCE'] = reference
            for tool in ('cli', 'benchmark'):
                path = re.sub(r'server$', tool, reference)
                if os.path.exists(path):
                    os.environ.setdefault('WEFT_REDIS_' + tool.upper(), path)
            print('reference: ' + servers.version(reference), flush=True)
    base = int(os.environ.get('WEFT_TEST_PORT', '22000'))
    free_ports = queue.SimpleQueue()  # a range for each suite that runs
    for job in range(min(options.jobs, MAX_JOBS)):
        free_ports.put(base + job * PORTS_PER_JOB)

    def run_beside_others(suite):
        ports = free_ports.get()
        result = run_suite(suite, os.path.abspath(options.server), ports, (suite[0] in ON_EPOLL) != options.cut)
        free_ports.put(ports)
        return result

    jobs = [(s[1], run_beside_others, s) for s in suites] + [(UNIT_SECONDS, run_unit, u) for u in units]
    with concurrent.futures.ThreadPoolExecutor(options.jobs) as pool:
        running = [pool.submit(run, what) for _, run, what in sorted(jobs, key=lambda job: -job[0])]
        for future in concurrent.futures.as_completed(running):
            results.append(future.result())
            show(results[-1], failures)

    for result in failures:
        lines = result.text.strip().split('\n')
        log = os.path.relpath(os.path.join(LOGS, result.name + '.log'), ROOT)
        print('\n======== %s failed; %s\n%s' % (result.name, log, '\n'.join(lines[-120:])))
    skips = ['    %s: %s' % (r.name, line) for r in sorted(results) for line in skips_of(r)]
    if skips:
        print('\nSkipped:\n' + '\n'.join(skips))
    passed, failed = sum(r.passed for r in results), sum(r.failed for r in results)
    print('\n%d suites and unit programs, %.0f s, %.0f s of CPU' % (
        len(results), time.monotonic() - began, sum(r.cpu_s for r in results)))
    print('%d passed, %d failed' % (passed, failed))
    return 1 if failed or not results else 0


def interrupted(number, frame):
    for child in list(_children):
        kill_group(child)
    os._exit(130)


if __name__ == '__main__':
    signal.signal(signal.SIGINT, interrupted)
    signal.signal(signal.SIGTERM, interrupted)
    sys.exit(main())
