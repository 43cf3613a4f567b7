"""The table of suites, by tier. Unit tests are not listed: all of them are in the quick tier.

    QUICK   `make test`: some of every area, on the build with DCHECKs. They need only the packages of `deps.sh test`.
    SLOW    the rest of `make test-all`, on the same build, except for those of ON_RELEASE.
    RACES   `make sanitize`, which also runs those of CUT again.

Record the time of a new suite with `test/run.py --record NAME`.
"""
import dataclasses
import functools


@dataclasses.dataclass(frozen=True)
class Suite:
    name: str
    command: str            # a Python program and its arguments; jobs.PROGRAMS has the names in braces
    waits: bool             # it mostly waits, as for leases, and so leaves its CPU to others
    parts: int = 1          # processes that share its tests, for a long suite that takes --part K/N
    needs: tuple = ()       # make targets, besides the programs in its command
    covers: tuple = ()      # beginnings of paths: `make check` runs it when such a file has changed

    @property
    def program(self):
        return self.command.removeprefix('test/counted.py ').split()[0]

    @property
    def area(self):
        directories = self.program.removeprefix('test/').removeprefix('blackbox/').split('/')[:-1]
        return directories[0] if directories else 'tools'


busy, waiting = functools.partial(Suite, waits=False), functools.partial(Suite, waits=True)
PACKAGES = ('deps-test-all',)
SIMULATOR = ('build/weft-sim',)
TOOLS = ('build/weft-server', 'build/weft-bench', 'build/weft-tune')
LAST_RELEASE = ('last-release',)

QUICK = [
    # admin
    waiting('admin', 'test/blackbox/admin/admin_test.py --server {server} --admin {admin} --shards 2',
            covers=('tools/admin/',)),
    waiting('admin-migrate', 'test/blackbox/admin/admin_migrate_test.py --server {server} --admin {admin} '
            '--shards 2', covers=('tools/admin/',)),
    # archive
    waiting('archive', 'test/blackbox/archive/archive_test.py --server {server} --shards 2', parts=3),
    waiting('archive-cluster', 'test/blackbox/archive/archive_cluster_test.py --server {server} --shards 2'),
    waiting('archive-import', 'test/blackbox/archive/archive_import_test.py --server {server} --shards 2'),
    waiting('archive-load', 'test/blackbox/archive/archive_load_test.py --server {server} --shards 2'),
    waiting('cloud', 'test/blackbox/archive/cloud_test.py --server {server} --shards 2'),
    # client_suites
    busy('client-suites-verdict', 'test/client_suites/verdict_test.py --server {server}'),
    # clients
    busy('acl-4', 'test/blackbox/clients/acl_test.py --server {server} --shards 4'),
    busy('blocking-4', 'test/blackbox/clients/blocking_test.py --server {server} --shards 4'),
    busy('client-counts', 'test/blackbox/clients/client_counts_test.py --server {server} --shards 2'),
    busy('client-info', 'test/blackbox/clients/client_info_test.py --server {server} --shards 2'),
    busy('client-redis-cli', 'test/clients/redis_cli_test.py --server {server} --shards 2 --topology single'),
    busy('client-redis-py', 'test/clients/redis_py_test.py --server {server} --shards 2'),
    waiting('starvation', 'test/blackbox/clients/starvation_test.py --server {server}', covers=('src/io/',)),
    busy('limits', 'test/blackbox/clients/limits_test.py --server {server} --shards 2'),
    busy('pubsub-4', 'test/blackbox/clients/pubsub_test.py --server {server} --shards 4'),
    busy('tracking', 'test/blackbox/clients/tracking_test.py --server {server} --shards 2'),
    busy('valkey', 'test/blackbox/clients/valkey_test.py --server {server} --shards 2'),
    busy('wire', 'test/blackbox/clients/wire_test.py --server {server} --shards 2'),
    # cluster
    waiting('adoption', 'test/blackbox/cluster/adoption_test.py --server {server} --shards 2'),
    waiting('bloom-merge', 'test/blackbox/cluster/bloom_merge_test.py --server {server} --shards 2'),
    busy('cluster-1', 'test/blackbox/cluster/cluster_test.py --server {server} --shards 1 a_partition_heals '
         'a_newcomer_joins_under_load a_lost_node_gives_back removals_and_deadlines_return_from_the_log '
         'wait_counts_nodes a_session_waits_for_what_is_missing transactions_of_others_appear_at_once '
         'messages_reach_all_nodes'),
    waiting('cluster-causal', 'test/blackbox/cluster/cluster_causal_test.py --server {server} --shards 2'),
    waiting('cluster-fold', 'test/blackbox/cluster/cluster_fold_test.py --server {server} --shards 2'),
    waiting('cluster-large-join', 'test/blackbox/cluster/cluster_large_join_test.py --server {server} --shards 2'),
    waiting('cluster-observe', 'test/blackbox/cluster/cluster_observe_test.py --server {server} --shards 2'),
    waiting('comparison', 'test/blackbox/cluster/comparison_test.py --server {server} --shards 2'),
    waiting('member', 'test/blackbox/cluster/member_test.py --server {server} --shards 2'),
    waiting('primaries', 'test/blackbox/cluster/primaries_test.py --server {server} --shards 2'),
    waiting('sentinel', 'test/blackbox/cluster/sentinel_test.py --server {server} --shards 2'),
    waiting('shared-settings', 'test/blackbox/cluster/shared_settings_test.py --server {server} --shards 2'),
    waiting('slots', 'test/blackbox/cluster/slots_test.py --server {server} --shards 2'),
    # commands
    busy('bench-writes', 'test/blackbox/commands/bench_writes_test.py --server {server} --shards 2',
         covers=('bench/write',)),
    busy('bloom', 'test/blackbox/commands/bloom_test.py --server {server} --shards 2', covers=('src/bloom/',)),
    busy('debug', 'test/blackbox/commands/debug_test.py --server {server} --shards 2'),
    busy('hash-set', 'test/blackbox/commands/hash_set_test.py --server {server} --shards 2'),
    waiting('json', 'test/blackbox/commands/json_test.py --server {server} --shards 2',
            covers=('test/blackbox/commands/json_cases.txt',)),
    busy('newer-values', 'test/blackbox/commands/newer_values_test.py --server {server} --shards 2'),
    busy('newest', 'test/blackbox/commands/newest_test.py --server {server} --shards 2'),
    busy('server-commands-4', 'test/blackbox/commands/server_commands_test.py --server {server} --shards 4'),
    busy('stream', 'test/blackbox/commands/stream_test.py --server {server}'),
    busy('string', 'test/blackbox/commands/string_test.py --server {server} --shards 2'),
    # config
    busy('config-files', 'test/blackbox/config/config_files_test.py --server {server}'),
    busy('config-warnings', 'test/blackbox/config/config_warnings_test.py --server {server}'),
    busy('environment', 'test/blackbox/config/environment_test.py --server {server}'),
    busy('start', 'test/blackbox/config/start_test.py --server {server}'),
    waiting('topology-directive', 'test/blackbox/config/topology_directive_test.py --server {server} --shards 1'),
    busy('tunable', 'test/blackbox/config/tunable_test.py --server {server} --shards 2'),
    # differential
    busy('differential-three-nodes', 'test/differential/three_nodes.py --server {server} --shards 2 --sequences 25'),
    busy('differential-valkey9', 'test/differential/run.py --peer valkey9 --events --server {server} --shards 2 '
         '--commands 5000 --seed 91 --lenient-encodings'),
    busy('events-4', 'test/differential/run.py --events --server {server} --shards 4 --commands 8000 --seed 78 '
         '--lenient-encodings'),
    # docs
    busy('docs-waits', 'test/counted.py test/docs/waits_test.py', covers=('docs/develop/errors.md',)),
    waiting('topologies', 'test/docs/topology_test.py --server {server} --shards 2'),
    # home
    waiting('claims', 'test/blackbox/home/claims_test.py --server {server} --shards 2'),
    waiting('home', 'test/blackbox/home/home_test.py --server {server} --shards 2', parts=2),
    waiting('home-clients', 'test/blackbox/home/home_clients_test.py --server {server} --shards 2', parts=2),
    waiting('home-keyspace', 'test/blackbox/home/home_keyspace_test.py --server {server} --shards 2'),
    waiting('witness', 'test/blackbox/home/witness_test.py --server {server} --shards 2'),
    # kubernetes
    busy('kubernetes-spreading', 'test/kubernetes/spreading_test.py --server {server}'),
    # maelstrom
    busy('maelstrom-cluster', 'test/maelstrom/cluster.py --short --bin {maelstrom} --checker {history}'),
    # load
    waiting('load-single', 'test/blackbox/load/single_test.py --server {server} --shards 2'),
    # memory
    busy('address-space', 'test/blackbox/memory/address_space_test.py --server {server} --shards 2'),
    busy('eviction', 'test/blackbox/memory/eviction_test.py --server {server} --shards 2'),
    busy('expiry', 'test/blackbox/memory/expiry_test.py --server {server}'),
    # migration
    busy('compare', 'test/blackbox/migration/compare_test.py --server {server} --shards 1'),
    waiting('json-exchange', 'test/blackbox/migration/json_exchange_test.py --server {server} --shards 2'),
    busy('module-streams', 'test/blackbox/migration/module_streams_test.py --server {server} --shards 2'),
    busy('import', 'test/blackbox/migration/import_test.py --server {server} --shards 3'),
    busy('templates', 'test/blackbox/migration/templates_test.py --server {server} --shards 3'),
    busy('keydb', 'test/blackbox/migration/keydb_test.py --server {server} --shards 3'),
    busy('migrate', 'test/blackbox/migration/migrate_test.py --server {server} --shards 2'),
    busy('promotion', 'test/blackbox/migration/promotion_test.py --server {server} --shards 2'),
    busy('replication-stream', 'test/blackbox/migration/replication_stream_test.py --server {server} --shards 2'),
    # search
    busy('search', 'test/blackbox/search/search_test.py --server {server} --shards 2', covers=('src/search/',)),
    waiting('search-cluster', 'test/blackbox/search/search_cluster_test.py --server {server} --shards 2'),
    waiting('search-files', 'test/blackbox/search/search_files_test.py --server {server} --admin {admin} '
            '--shards 2', covers=('src/store/rdb/',)),
    waiting('search-strain', 'test/blackbox/search/search_strain_test.py --server {server} --shards 2'),
    # persistence
    busy('data-directory', 'test/blackbox/persistence/data_directory_test.py --server {server} --shards 2'),
    busy('cancel', 'test/blackbox/persistence/cancel_test.py --server {server} --shards 2'),
    busy('persistence', 'test/blackbox/persistence/persistence_test.py --server {server} --shards 2'),
    # placement
    waiting('cluster-map', 'test/blackbox/placement/cluster_map_test.py --server {server} --shards 2'),
    waiting('departure', 'test/blackbox/clients/departure_test.py --server {server} --shards 2'),
    waiting('forwarding', 'test/blackbox/placement/forwarding_test.py --server {server} --shards 2'),
    waiting('forwarding-moves', 'test/blackbox/placement/forwarding_moves_test.py --server {server} --shards 2'),
    waiting('hot-replicas', 'test/blackbox/placement/hot_replicas_test.py --server {server} --shards 2'),
    waiting('relay', 'test/blackbox/placement/relay_test.py --server {server} --shards 2'),
    waiting('tokens', 'test/blackbox/placement/tokens_test.py --server {server} --shards 2'),
    # scripting
    busy('eval-4', 'test/blackbox/scripting/eval_test.py --server {server} --shards 4'),
    busy('functions', 'test/blackbox/scripting/functions_test.py --server {server} --shards 4'),
    # shards
    busy('concurrency-4', 'test/blackbox/shards/concurrency_test.py --server {server} --shards 4'),
    busy('fairness', 'test/blackbox/shards/fairness_test.py --server {server} --shards 4'),
    busy('gather', 'test/blackbox/shards/gather_test.py --server {server}'),
    # sim
    busy('sim-scenarios', 'test/sim/scenario_test.py', parts=3, needs=SIMULATOR, covers=('sim/',)),
    # telemetry
    waiting('doctor', 'test/blackbox/telemetry/doctor_test.py --server {server} --shards 2'),
    busy('info', 'test/blackbox/telemetry/info_test.py --server {server} --shards 2'),
    busy('http', 'test/blackbox/telemetry/http_test.py --server {server} --shards 2'),
    busy('top', 'test/blackbox/telemetry/top_test.py --server {server} --shards 3'),
    # tools
    busy('bench-traces', 'test/counted.py test/bench_traces_test.py'),
    busy('check-docs', 'test/counted.py test/check_docs_test.py', covers=('tools/check_docs.py',)),
    busy('containers', 'test/counted.py test/containers_test.py'),
    busy('deps', 'test/counted.py test/deps_test.py'),
    busy('sources', 'test/counted.py test/sources_test.py', covers=('tools/peers.sh', 'test/client_suites/')),
    busy('runner', 'test/counted.py test/runner_test.py',
         covers=('test/run.py', 'test/runner/', 'test/expected_skips.txt')),
    # upgrade
    waiting('upgrade-old-members', 'test/blackbox/upgrade/old_members_test.py --server {server}'),
]
SLOW = [
    # apps
    busy('apps', 'test/apps/run.py --server {server} --shards 4', needs=PACKAGES, covers=('test/apps/',)),
    busy('apps-cluster', 'test/apps/cluster_test.py --server {server} --shards 2', needs=PACKAGES),
    busy('apps-consistent', 'test/apps/run.py --server {server} --shards 2 --topology consistent bullmq socketio',
         needs=PACKAGES),
    busy('apps-sentinel', 'test/apps/sentinel_test.py --server {server} --shards 2', needs=PACKAGES),
    # archive
    waiting('archive-shares', 'test/blackbox/archive/archive_shares_test.py --server {server} --shards 2',
            parts=4),
    waiting('backup', 'test/blackbox/archive/backup_test.py --server {server} --shards 2', parts=4),
    waiting('s3', 'test/blackbox/archive/s3_test.py --server {server} --shards 1', needs=PACKAGES + TOOLS),
    # client_suites
    busy('client-modules', 'test/client_suites/modules.py --server {server}', needs=PACKAGES),
    busy('client-modules-consistent', 'test/client_suites/modules.py --server {server} --topology consistent',
         needs=PACKAGES),
    # clients
    busy('acl-1', 'test/blackbox/clients/acl_test.py --server {server} --shards 1'),
    busy('blocking-1', 'test/blackbox/clients/blocking_test.py --server {server} --shards 1'),
    busy('client-benchmark', 'test/clients/benchmark_test.py --server {server}'),
    busy('client-cluster', 'test/clients/cluster_test.py --server {server} --shards 2', needs=PACKAGES),
    busy('client-node', 'test/clients/node_test.py --server {server} --shards 2', needs=PACKAGES,
         covers=('test/clients/node/',)),
    busy('client-node-consistent', 'test/clients/node_test.py --server {server} --shards 2 --topology consistent',
         needs=PACKAGES),
    busy('client-redis-py-active-active', 'test/clients/redis_py_test.py --server {server} --shards 2 --topology '
         'active-active'),
    busy('client-redis-py-consistent', 'test/clients/redis_py_test.py --server {server} --shards 2 --topology '
         'consistent'),
    # Only tests with one connection: on a busy machine, two may use different holders of a key.
    busy('client-redis-py-partitioned', 'test/clients/redis_py_test.py --server {server} --shards 2 --topology '
         'partitioned strings_and_expiry pipeline_is_a_transaction deep_pipeline_without_transaction binary_and_big '
         'iterators collections error_replies'),
    busy('large-values', 'test/blackbox/clients/large_values_test.py --server {server} --shards 2'),
    busy('pubsub-1', 'test/blackbox/clients/pubsub_test.py --server {server} --shards 1'),
    busy('tls', 'test/blackbox/clients/tls_test.py --server {server} --shards 2', needs=PACKAGES),
    busy('wire-differential', 'test/blackbox/clients/wire_differential_test.py --server {server} --shards 2'),
    # cluster
    waiting('cluster-2', 'test/blackbox/cluster/cluster_test.py --server {server} --shards 2', parts=3),
    waiting('drain', 'test/blackbox/cluster/drain_test.py --server {server} --shards 2'),
    waiting('newest-cluster', 'test/blackbox/cluster/newest_cluster_test.py --server {server} --shards 2'),
    waiting('client-state', 'test/blackbox/cluster/client_state_test.py --server {server} --shards 2'),
    waiting('cluster-clients', 'test/blackbox/cluster/cluster_clients_test.py --server {server} --shards 2'),
    waiting('group-replay', 'test/blackbox/cluster/group_replay_test.py --server {server} --shards 2'),
    waiting('handover', 'test/blackbox/cluster/handover_test.py --server {server} --shards 2'),
    waiting('idle-consumers', 'test/blackbox/cluster/idle_consumers_test.py --server {server} --shards 2'),
    waiting('settling', 'test/blackbox/cluster/settling_test.py --server {server} --shards 2'),
    waiting('min-replicas', 'test/blackbox/cluster/min_replicas_test.py --server {server} --shards 2'),
    waiting('links', 'test/blackbox/cluster/links_test.py --server {server} --shards 2', parts=2),
    waiting('member-files', 'test/blackbox/cluster/member_files_test.py --server {server} --shards 2'),
    waiting('network', 'test/blackbox/cluster/network_test.py --server {server} --shards 2'),
    waiting('absence', 'test/blackbox/cluster/absence_test.py --server {server} --shards 2'),
    waiting('outage', 'test/blackbox/cluster/outage_test.py --server {server} --shards 2', parts=3),
    waiting('restart', 'test/blackbox/cluster/restart_test.py --server {server} --shards 2', parts=3),
    waiting('secret-rotation', 'test/blackbox/cluster/secret_rotation_test.py --server {server} --shards 2'),
    waiting('sentinel-access', 'test/blackbox/cluster/sentinel_access_test.py --server {server} --shards 2'),
    waiting('sentinel-master', 'test/blackbox/cluster/sentinel_master_test.py --server {server} --shards 2'),
    waiting('sentinel-port', 'test/blackbox/cluster/sentinel_port_test.py --server {server} --shards 2'),
    waiting('edited-files', 'test/blackbox/cluster/edited_files_test.py --server {server} --shards 2', parts=2),
    waiting('shared-config', 'test/blackbox/cluster/shared_config_test.py --server {server} --shards 2', parts=2),
    waiting('cluster-name', 'test/blackbox/cluster/cluster_name_test.py --server {server} --shards 2',
            needs=LAST_RELEASE),
    waiting('joining', 'test/blackbox/cluster/joining_test.py --server {server} --shards 2'),
    waiting('wholeness', 'test/blackbox/cluster/wholeness_test.py --server {server} --shards 2', parts=2),
    waiting('strays', 'test/blackbox/cluster/strays_test.py --server {server} --shards 2'),
    waiting('repeats', 'test/blackbox/cluster/repeats_test.py --server {server} --shards 2', parts=2),
    waiting('link-resets', 'test/blackbox/cluster/link_resets_test.py --server {server} --shards 2'),
    waiting('slow-links', 'test/blackbox/cluster/slow_links_test.py --server {server} --shards 2'),
    waiting('slow-transfers', 'test/blackbox/cluster/slow_transfers_test.py --server {server} --shards 2'),
    waiting('sites', 'test/blackbox/cluster/sites_test.py --server {server} --admin {admin} --shards 2', parts=2),
    waiting('hung-disk', 'test/blackbox/cluster/hung_disk_test.py --server {server} --shards 2'),
    waiting('subscribers', 'test/blackbox/cluster/subscribers_test.py --server {server} --shards 2'),
    waiting('tls-links', 'test/blackbox/cluster/tls_links_test.py --server {server} --shards 2', parts=2),
    # commands
    busy('command-table', 'test/counted.py test/blackbox/commands/command_table_test.py WEFT_SERVER={server}',
         covers=('src/command/table/', 'tools/gen_commands.py')),
    busy('dump', 'test/blackbox/commands/dump_test.py --server {server} --shards 2'),
    busy('parity', 'test/blackbox/commands/parity_test.py --server {server}'),
    busy('script', 'test/blackbox/commands/script_test.py --server {server}', covers=('test/scripts/',)),
    busy('server-commands-1', 'test/blackbox/commands/server_commands_test.py --server {server} --shards 1'),
    busy('stream-group', 'test/blackbox/commands/stream_group_test.py --server {server} --shards 2'),
    busy('stream-newer', 'test/blackbox/commands/stream_newer_test.py --server {server} --shards 2'),
    # config
    busy('config', 'test/blackbox/config/config_test.py --server {server} --shards 3'),
    waiting('notify', 'test/blackbox/config/notify_test.py --server {server} --shards 2'),
    waiting('secret-line-ends', 'test/blackbox/config/secret_line_ends_test.py --server {server} --shards 1',
            needs=LAST_RELEASE),
    busy('tune-node', 'test/blackbox/config/tune_node_test.py --server {server} --shards 2', needs=TOOLS),
    # console
    busy('console', 'test/console/run.py --server {server}', needs=PACKAGES,
         covers=('src/console/pages/', 'test/console/')),
    # differential
    busy('differential-1', 'test/differential/run.py --server {server} --shards 1 --commands 25000 --seed '
         '1487308887 --lenient-encodings'),
    busy('differential-4', 'test/differential/run.py --server {server} --shards 4 --commands 25000 --seed '
         '699035699 --lenient-encodings', covers=('test/differential/',)),
    busy('differential-three-nodes-long', 'test/differential/three_nodes.py --server {server} --shards 4 --seed 2 '
         '--sequences 120'),
    busy('differential-redis88', 'test/differential/run.py --peer redis88 --events --server {server} --shards 2 '
         '--commands 8000 --seed 88 --lenient-encodings'),
    busy('differential-selftest', 'test/differential/selftest.py'),
    busy('events-1', 'test/differential/run.py --events --server {server} --shards 1 --commands 8000 --seed 77 '
         '--lenient-encodings'),
    # docs
    waiting('procedures', 'test/docs/procedures_test.py --server {server} --shards 1',
            covers=('docs/reference/procedures.md',)),
    waiting('lifecycle', 'test/docs/lifecycle_test.py --server {server} --admin {admin} --shards 1',
            covers=('docs/operate/lifecycle.md', 'docs/operate/restoring.md', 'tools/admin/')),
    busy('quickstart', 'test/docs/quickstart_test.py --server {server} --admin {admin}', needs=PACKAGES,
         covers=('README.md', 'docs/develop/semantic-cache.md')),
    # home
    waiting('home-causal', 'test/blackbox/home/home_causal_test.py --server {server} --shards 2'),
    waiting('home-copy', 'test/blackbox/home/home_copy_test.py --server {server} --shards 2', parts=2),
    waiting('home-listeners', 'test/blackbox/home/home_listeners_test.py --server {server} --shards 2', parts=2),
    waiting('home-faults', 'test/blackbox/home/home_faults_test.py --server {server} --shards 2', parts=2),
    waiting('home-listing', 'test/blackbox/home/home_listing_test.py --server {server} --shards 2'),
    waiting('home-messages', 'test/blackbox/home/home_messages_test.py --server {server} --shards 2'),
    waiting('home-moves', 'test/blackbox/home/home_moves_test.py --server {server} --shards 2', parts=3),
    waiting('home-observe', 'test/blackbox/home/home_observe_test.py --server {server} --shards 2'),
    waiting('home-offers', 'test/blackbox/home/home_offers_test.py --server {server} --shards 2'),
    waiting('home-fairness', 'test/blackbox/home/home_fairness_test.py --server {server} --shards 2'),
    waiting('home-partitions', 'test/blackbox/home/partitions_test.py --server {server} --shards 2'),
    waiting('home-recovery', 'test/blackbox/home/home_recovery_test.py --server {server} --shards 2', parts=2),
    waiting('home-routes', 'test/blackbox/home/home_routes_test.py --server {server} --shards 2'),
    waiting('home-scripts', 'test/blackbox/home/home_scripts_test.py --server {server} --shards 2'),
    waiting('home-storage', 'test/blackbox/home/home_storage_test.py --server {server} --shards 2', parts=4),
    waiting('home-transactions', 'test/blackbox/home/home_transactions_test.py --server {server} --shards 2'),
    waiting('read-waits', 'test/blackbox/home/read_waits_test.py --server {server} --shards 2'),
    waiting('replica-reads', 'test/blackbox/home/replica_reads_test.py --server {server} --shards 2'),
    waiting('presets', 'test/blackbox/home/presets_test.py --server {server} --shards 2'),
    # kubernetes
    busy('kubernetes-chart', 'test/kubernetes/chart_test.py --server {server}', needs=PACKAGES,
         covers=('deploy/helm/',)),
    waiting('kubernetes-life', 'test/kubernetes/life_test.py --server {server}', needs=PACKAGES),
    busy('kubernetes-manifests', 'test/kubernetes/manifests_test.py --server {server}', needs=PACKAGES,
         covers=('deploy/kubernetes/',)),
    waiting('kubernetes-pre-stop', 'test/kubernetes/pre_stop_test.py --server {server} --shards 1', needs=PACKAGES),
    # maelstrom
    busy('maelstrom', 'test/maelstrom/run.py --bin {maelstrom} --checker {history}', covers=('test/maelstrom/',)),
    busy('maelstrom-cluster-selftest', 'test/maelstrom/cluster_selftest.py --bin {maelstrom} --checker {history}'),
    busy('maelstrom-selftest', 'test/maelstrom/run.py --selftest --bin {maelstrom} --checker {history}'),
    # load
    waiting('load-members', 'test/blackbox/load/members_test.py --server {server} --shards 2'),
    waiting('load-room', 'test/blackbox/load/room_test.py --server {server} --shards 2'),
    waiting('load-primary', 'test/blackbox/load/primary_test.py --server {server} --shards 2'),
    waiting('load-home', 'test/blackbox/load/home_test.py --server {server} --shards 2'),
    # memory
    waiting('doubt', 'test/blackbox/memory/doubt_test.py --server {server} --shards 2'),
    busy('headroom', 'test/blackbox/memory/headroom_test.py --server {server} --shards 2', parts=3),
    busy('backpressure', 'test/blackbox/memory/backpressure_test.py --server {server} --shards 2'),
    busy('resident', 'test/blackbox/memory/resident_test.py --server {server} --shards 2', parts=2),
    busy('large-operations', 'test/blackbox/memory/large_operations_test.py --server {server} --shards 2'),
    busy('large-keys', 'test/blackbox/memory/large_keys_test.py --server {server} --shards 2'),
    busy('large-results', 'test/blackbox/memory/large_results_test.py --server {server} --shards 2'),
    busy('lazyfree', 'test/blackbox/memory/lazyfree_test.py --server {server}'),
    busy('memory', 'test/blackbox/memory/memory_test.py --server {server}', parts=2),
    waiting('restarted-cache', 'test/blackbox/memory/restarted_cache_test.py --server {server} --shards 2'),
    busy('small-start', 'test/blackbox/memory/small_start_test.py --server {server} --shards 2'),
    waiting('eviction-pace', 'test/blackbox/memory/eviction_pace_test.py --server {server}'),
    waiting('shared-eviction', 'test/blackbox/memory/shared_eviction_test.py --server {server} --shards 2',
            parts=3),
    # migration
    busy('followers-1', 'test/blackbox/migration/followers_test.py --server {server} --shards 1 redis_7_follows '
         'redis_8_and_valkey_9_follow'),
    busy('followers-4', 'test/blackbox/migration/followers_test.py --server {server} --shards 4', parts=2),
    busy('redis-cluster', 'test/blackbox/migration/redis_cluster_test.py --server {server} --shards 2'),
    busy('replica', 'test/blackbox/migration/replica_test.py --server {server} --shards 2'),
    busy('round-trip', 'test/blackbox/migration/round_trip_test.py --server {server} --shards 2'),
    # persistence
    busy('load', 'test/blackbox/persistence/load_test.py --server {server} --shards 3'),
    busy('redis-files', 'test/blackbox/persistence/redis_files_test.py --server {server} --shards 2'),
    busy('stop-start', 'test/blackbox/persistence/stop_start_test.py --server {server} --shards 2'),
    waiting('waitaof', 'test/blackbox/persistence/waitaof_test.py --server {server} --shards 2'),
    # placement
    waiting('holder-choice', 'test/blackbox/placement/holder_choice_test.py --server {server} --shards 2'),
    waiting('placement', 'test/blackbox/placement/placement_test.py --server {server} --shards 2', parts=2),
    waiting('keyspace-events', 'test/blackbox/placement/keyspace_events_test.py --server {server} --shards 2'),
    waiting('restarted-holder', 'test/blackbox/placement/restarted_holder_test.py --server {server} --shards 2'),
    waiting('placement-observe', 'test/blackbox/placement/placement_observe_test.py --server {server} --shards 2'),
    waiting('whole-backup', 'test/blackbox/placement/whole_backup_test.py --server {server} --shards 2', parts=3),
    # released
    busy('released-names', 'test/released/names_test.py --server {server}',
         needs=(*TOOLS, *SIMULATOR, 'build/weft-admin')),
    busy('released-stored', 'test/released/stored_test.py --server {server}', parts=2,
         covers=('test/released/0.', 'test/released/version-')),
    # scripting
    busy('confined-scripts', 'test/blackbox/scripting/confined_scripts_test.py --server {server}'),
    busy('eval-1', 'test/blackbox/scripting/eval_test.py --server {server} --shards 1'),
    busy('libraries', 'test/blackbox/scripting/libraries_test.py --server {server} --shards 3'),
    # shards
    busy('concurrency-1', 'test/blackbox/shards/concurrency_test.py --server {server} --shards 1'),
    busy('concurrency-selftest', 'test/blackbox/shards/selftest.py'),
    busy('reshard', 'test/blackbox/shards/reshard_test.py --server {server}'),
    # sim
    busy('model', 'test/sim/model_test.py --seeds 3 --seed 1 --lies 8 --model-check {model}',
         covers=('sim/model/', 'test/sim/model_check.c')),
    busy('sim', 'test/sim/sim_test.py --jobs 1', parts=6, needs=SIMULATOR),
    busy('sim-mutants', 'test/sim/scenario_test.py --mutants', parts=2, needs=SIMULATOR, covers=('sim/',)),
    busy('sim-tape', 'test/sim/tape_replay.py --seeds 5 --first-seed 12', needs=SIMULATOR),
    busy('trace-page', 'test/sim/trace_page_test.py firstsight failure escapes odd', needs=PACKAGES + SIMULATOR,
         covers=('sim/trace/page/', 'test/sim/node/')),
    # models
    busy('json-merge-model', 'test/models/json_merge.py', covers=('test/models/',)),
    # spin
    busy('spin', 'test/spin/run.py', needs=PACKAGES, covers=('test/spin/',)),
    # tcl
    busy('tcl', 'test/tcl/run.py --server {server} --jobs 2 --short', covers=('test/tcl/',)),
    waiting('tcl-home', 'test/tcl/run.py --server {server} --shards 2 --jobs 1 --home --short '
            '--units pubsub,multi,keyspace'),
    # telemetry
    busy('export', 'test/blackbox/telemetry/export_test.py --server {server} --shards 2', needs=PACKAGES),
    busy('metrics', 'test/blackbox/telemetry/metrics_test.py --server {server} --shards 2', needs=PACKAGES),
    waiting('otlp-answers', 'test/blackbox/telemetry/otlp_answers_test.py --server {server} --shards 1'),
    waiting('otlp-delta', 'test/blackbox/telemetry/otlp_delta_test.py --server {server} --shards 2',
            needs=PACKAGES),
    busy('prometheus', 'test/blackbox/telemetry/prometheus_test.py --server {server} --shards 2', needs=PACKAGES),
    # tools
    busy('bench', 'test/counted.py test/bench_test.py', needs=TOOLS, covers=('bench/',)),
    busy('install', 'test/counted.py test/install_test.py', needs=(*TOOLS, 'build/weft-admin'),
         covers=('tools/install.sh', 'tools/weft.', 'tools/gen_man.py', 'docs/man/', 'mk/package.mk')),
    busy('layers', 'test/counted.py test/layers_test.py', needs=PACKAGES,
         covers=('tools/layers.py', 'tools/tidy.py')),
    busy('lint', 'test/counted.py test/lint_test.py', needs=PACKAGES, covers=('tools/lint/',)),
    busy('make', 'test/counted.py test/make_test.py', covers=('Makefile', 'mk/')),
    busy('mutants', 'test/counted.py test/mutants_test.py', covers=('tools/mutants.py', 'tools/mutate.py')),
    busy('scale', 'test/counted.py test/scale_test.py', needs=TOOLS, covers=('bench/scale',)),
    busy('tune', 'test/counted.py test/tune_test.py', needs=TOOLS, covers=('tools/tune/',)),
    # upgrade
    waiting('upgrade-downgrade', 'test/blackbox/upgrade/downgrade_test.py --server {server} --shards 2',
            needs=LAST_RELEASE),
    waiting('upgrade-full-stop', 'test/blackbox/upgrade/full_stop_test.py --server {server} --shards 2', parts=2),
    waiting('upgrade-groups', 'test/blackbox/upgrade/group_upgrade_test.py --server {server} --shards 2',
            needs=LAST_RELEASE),
    waiting('upgrade-search', 'test/blackbox/upgrade/search_upgrade_test.py --server {server} --shards 2',
            needs=LAST_RELEASE),
    waiting('upgrade-settings', 'test/blackbox/upgrade/settings_upgrade_test.py --server {server} --shards 2',
            needs=LAST_RELEASE),
    waiting('upgrade-rolling', 'test/blackbox/upgrade/rolling_upgrade_test.py --server {server} --shards 2',
            parts=4, needs=LAST_RELEASE),
    waiting('upgrade-workloads', 'test/blackbox/upgrade/upgrade_test.py --server {server} --shards 2',
            needs=LAST_RELEASE),
]
RACES = [
    busy('race', 'test/blackbox/shards/race_test.py --server {server} --shards 4'),
]
ALL = QUICK + SLOW + RACES
# CI runs these in turns (submission.py).
ROTATING = {
    # They test tools, models or other tests.
    'bench', 'concurrency-selftest', 'differential-selftest', 'install', 'json-merge-model', 'layers', 'lint',
    'maelstrom-cluster-selftest', 'maelstrom-selftest', 'make', 'model', 'mutants', 'scale', 'spin', 'trace-page',
    'tune', 'tune-node',
    # Another suite runs the same program on each submission, with other options.
    'acl-1', 'apps-consistent', 'blocking-1', 'client-modules-consistent', 'concurrency-1', 'differential-1',
    'differential-three-nodes-long', 'eval-1', 'events-1', 'followers-1', 'pubsub-1', 'server-commands-1',
    # It needs a build of its own.
    'race',
}
# These run on the release build, without DCHECKs.
ON_RELEASE = {
    # They measure memory or work.
    'backpressure', 'eviction-pace', 'headroom', 'large-keys', 'large-operations', 'large-results', 'lazyfree',
    'memory', 'resident', 'small-start', 'tune-node',
    # Another suite runs the same program with DCHECKs.
    'acl-1', 'blocking-1', 'client-redis-py-active-active', 'client-redis-py-consistent', 'client-redis-py-partitioned',
    'concurrency-1', 'differential-1', 'eval-1', 'events-1', 'followers-1', 'pubsub-1', 'server-commands-1',
}
# These run on epoll, which is what a container gets. The others use io_uring where the kernel allows it.
ON_EPOLL = {
    'acl-1', 'apps', 'apps-sentinel', 'archive-cluster', 'blocking-4', 'client-benchmark', 'client-cluster',
    'client-redis-py', 'cluster-1', 'cluster-causal', 'concurrency-1', 'console', 'differential-1',
    'differential-valkey9', 'eval-4', 'events-4', 'export', 'followers-1', 'forwarding-moves', 'gather', 'home-clients',
    'home-storage', 'limits', 'links', 'load', 'member-files', 'migrate', 'network', 'placement', 'prometheus',
    'pubsub-1', 'replica', 'restart', 'server-commands-1', 'slots', 'stop-start', 'tracking', 'wire-differential',
}
# For the server with sanitizers and the one in the package: a broad choice that takes little CPU time. Here each suite
# gets the I/O backend that it does not get in its own tier.
CUT = {
    'acl-4', 'archive-cluster', 'blocking-4', 'client-redis-py', 'cluster-1', 'config', 'differential-valkey9', 'dump',
    'eval-4', 'eviction', 'forwarding', 'functions', 'home-clients', 'home-copy', 'hot-replicas', 'http', 'import',
    'bloom', 'json', 'json-exchange', 'newest', 'departure', 'home-fairness', 'load-members', 'load-primary',
    'large-values', 'member-files', 'search', 'pubsub-4', 'released-stored', 'round-trip', 'server-commands-4',
    'slow-links', 'sentinel-port', 'shared-settings', 'small-start', 'tls', 'tracking', 'whole-backup', 'wire',
}
