"""The table of suites, by tier. Unit tests are not listed: all of them are in the quick tier.

    QUICK   `make test`: some of every area, on the build with DCHECKs. They need only the packages of `deps.sh test`.
    SLOW    the rest of `make test-all`, on the same build, except for those of ON_RELEASE.
    RACES   `make sanitize`, which also runs those of CUT again.
"""
import dataclasses
import functools


@dataclasses.dataclass(frozen=True)
class Suite:
    name: str
    seconds: int            # about how long it takes, which only decides the order
    command: str            # a Python program and its arguments; jobs.PROGRAMS has the names in braces
    waits: bool             # it mostly waits, as for leases, and so leaves its CPU to others
    parts: int = 1          # processes that share its tests, for a long suite that takes --part K/N
    needs: tuple = ()       # make targets, besides the programs in its command
    covers: tuple = ()      # beginnings of paths: `make check` runs it when such a file has changed

    @property
    def program(self):
        return self.command.removeprefix('test/counted.py ').split()[0]


busy, waiting = functools.partial(Suite, waits=False), functools.partial(Suite, waits=True)
PACKAGES = ('deps-test-all',)
SIMULATOR = ('build/weft-sim',)
TOOLS = ('build/weft-server', 'build/weft-bench', 'build/weft-tune')
LAST_RELEASE = ('last-release',)

QUICK = [
    # admin
    waiting('admin', 25, 'test/blackbox/admin/admin_test.py --server {server} --admin {admin} --shards 2',
            covers=('tools/admin/',)),
    waiting('admin-migrate', 40, 'test/blackbox/admin/admin_migrate_test.py --server {server} --admin {admin} '
            '--shards 2', covers=('tools/admin/',)),
    # archive
    waiting('archive', 80, 'test/blackbox/archive/archive_test.py --server {server} --shards 2', parts=3),
    waiting('archive-cluster', 40, 'test/blackbox/archive/archive_cluster_test.py --server {server} --shards 2'),
    waiting('archive-import', 20, 'test/blackbox/archive/archive_import_test.py --server {server} --shards 2'),
    waiting('archive-load', 45, 'test/blackbox/archive/archive_load_test.py --server {server} --shards 2'),
    waiting('cloud', 9, 'test/blackbox/archive/cloud_test.py --server {server} --shards 2'),
    # client_suites
    busy('client-suites-verdict', 1, 'test/client_suites/verdict_test.py --server {server}'),
    # clients
    busy('acl-4', 8, 'test/blackbox/clients/acl_test.py --server {server} --shards 4'),
    busy('blocking-4', 4, 'test/blackbox/clients/blocking_test.py --server {server} --shards 4'),
    busy('client-counts', 1, 'test/blackbox/clients/client_counts_test.py --server {server} --shards 2'),
    busy('client-info', 1, 'test/blackbox/clients/client_info_test.py --server {server} --shards 2'),
    busy('client-redis-cli', 1, 'test/clients/redis_cli_test.py --server {server} --shards 2 --topology single'),
    busy('client-redis-py', 4, 'test/clients/redis_py_test.py --server {server} --shards 2'),
    waiting('starvation', 3, 'test/blackbox/clients/starvation_test.py --server {server}', covers=('src/io/',)),
    busy('limits', 5, 'test/blackbox/clients/limits_test.py --server {server} --shards 2'),
    busy('pubsub-4', 9, 'test/blackbox/clients/pubsub_test.py --server {server} --shards 4'),
    busy('tracking', 3, 'test/blackbox/clients/tracking_test.py --server {server} --shards 2'),
    busy('valkey', 1, 'test/blackbox/clients/valkey_test.py --server {server} --shards 2'),
    busy('wire', 4, 'test/blackbox/clients/wire_test.py --server {server} --shards 2'),
    # cluster
    waiting('adoption', 10, 'test/blackbox/cluster/adoption_test.py --server {server} --shards 2'),
    waiting('bloom-merge', 20, 'test/blackbox/cluster/bloom_merge_test.py --server {server} --shards 2'),
    busy('cluster-1', 20, 'test/blackbox/cluster/cluster_test.py --server {server} --shards 1 a_partition_heals '
         'a_newcomer_joins_under_load a_lost_node_gives_back removals_and_deadlines_return_from_the_log '
         'wait_counts_nodes a_session_waits_for_what_is_missing transactions_of_others_appear_at_once '
         'messages_reach_all_nodes'),
    waiting('cluster-causal', 20, 'test/blackbox/cluster/cluster_causal_test.py --server {server} --shards 2'),
    waiting('cluster-fold', 8, 'test/blackbox/cluster/cluster_fold_test.py --server {server} --shards 2'),
    waiting('cluster-large-join', 2, 'test/blackbox/cluster/cluster_large_join_test.py --server {server} --shards 2'),
    waiting('cluster-observe', 35, 'test/blackbox/cluster/cluster_observe_test.py --server {server} --shards 2'),
    waiting('comparison', 4, 'test/blackbox/cluster/comparison_test.py --server {server} --shards 2'),
    waiting('member', 20, 'test/blackbox/cluster/member_test.py --server {server} --shards 2'),
    waiting('primaries', 9, 'test/blackbox/cluster/primaries_test.py --server {server} --shards 2'),
    waiting('sentinel', 30, 'test/blackbox/cluster/sentinel_test.py --server {server} --shards 2'),
    waiting('shared-settings', 35, 'test/blackbox/cluster/shared_settings_test.py --server {server} --shards 2'),
    waiting('slots', 10, 'test/blackbox/cluster/slots_test.py --server {server} --shards 2'),
    # commands
    busy('bloom', 2, 'test/blackbox/commands/bloom_test.py --server {server} --shards 2', covers=('src/bloom/',)),
    busy('debug', 2, 'test/blackbox/commands/debug_test.py --server {server} --shards 2'),
    busy('hash-set', 5, 'test/blackbox/commands/hash_set_test.py --server {server} --shards 2'),
    waiting('json', 8, 'test/blackbox/commands/json_test.py --server {server} --shards 2',
            covers=('test/blackbox/commands/json_cases.txt',)),
    busy('newer-values', 1, 'test/blackbox/commands/newer_values_test.py --server {server} --shards 2'),
    busy('newest', 2, 'test/blackbox/commands/newest_test.py --server {server} --shards 2'),
    busy('server-commands-4', 10, 'test/blackbox/commands/server_commands_test.py --server {server} --shards 4'),
    busy('stream', 6, 'test/blackbox/commands/stream_test.py --server {server}'),
    busy('string', 6, 'test/blackbox/commands/string_test.py --server {server} --shards 2'),
    # config
    busy('config-files', 2, 'test/blackbox/config/config_files_test.py --server {server}'),
    busy('config-warnings', 1, 'test/blackbox/config/config_warnings_test.py --server {server}'),
    busy('environment', 2, 'test/blackbox/config/environment_test.py --server {server}'),
    busy('start', 4, 'test/blackbox/config/start_test.py --server {server}'),
    waiting('topology-directive', 14, 'test/blackbox/config/topology_directive_test.py --server {server} --shards 1'),
    busy('tunable', 4, 'test/blackbox/config/tunable_test.py --server {server} --shards 2'),
    # differential
    busy('differential-three-nodes', 8, 'test/differential/three_nodes.py --server {server} --shards 2 --sequences 25'),
    busy('differential-valkey9', 4, 'test/differential/run.py --peer valkey9 --events --server {server} --shards 2 '
         '--commands 5000 --seed 91 --lenient-encodings'),
    busy('events-4', 7, 'test/differential/run.py --events --server {server} --shards 4 --commands 8000 --seed 78 '
         '--lenient-encodings'),
    # docs
    busy('docs-waits', 1, 'test/counted.py test/docs/waits_test.py', covers=('docs/develop/errors.md',)),
    waiting('topologies', 10, 'test/docs/topology_test.py --server {server} --shards 2'),
    # home
    waiting('claims', 20, 'test/blackbox/home/claims_test.py --server {server} --shards 2'),
    waiting('home', 60, 'test/blackbox/home/home_test.py --server {server} --shards 2', parts=2),
    waiting('home-clients', 60, 'test/blackbox/home/home_clients_test.py --server {server} --shards 2', parts=2),
    waiting('home-keyspace', 20, 'test/blackbox/home/home_keyspace_test.py --server {server} --shards 2'),
    waiting('witness', 25, 'test/blackbox/home/witness_test.py --server {server} --shards 2'),
    # kubernetes
    busy('kubernetes-spreading', 1, 'test/kubernetes/spreading_test.py --server {server}'),
    # maelstrom
    busy('maelstrom-cluster', 15, 'test/maelstrom/cluster.py --short --bin {maelstrom} --checker {history}'),
    # load
    waiting('load-single', 8, 'test/blackbox/load/single_test.py --server {server} --shards 2'),
    # memory
    busy('address-space', 3, 'test/blackbox/memory/address_space_test.py --server {server} --shards 2'),
    busy('eviction', 5, 'test/blackbox/memory/eviction_test.py --server {server} --shards 2'),
    busy('expiry', 4, 'test/blackbox/memory/expiry_test.py --server {server}'),
    # migration
    busy('compare', 3, 'test/blackbox/migration/compare_test.py --server {server} --shards 1'),
    waiting('json-exchange', 25, 'test/blackbox/migration/json_exchange_test.py --server {server} --shards 2'),
    busy('module-streams', 3, 'test/blackbox/migration/module_streams_test.py --server {server} --shards 2'),
    busy('import', 2, 'test/blackbox/migration/import_test.py --server {server} --shards 3'),
    busy('templates', 1, 'test/blackbox/migration/templates_test.py --server {server} --shards 3'),
    busy('keydb', 1, 'test/blackbox/migration/keydb_test.py --server {server} --shards 3'),
    busy('migrate', 3, 'test/blackbox/migration/migrate_test.py --server {server} --shards 2'),
    busy('promotion', 1, 'test/blackbox/migration/promotion_test.py --server {server} --shards 2'),
    busy('replication-stream', 1, 'test/blackbox/migration/replication_stream_test.py --server {server} --shards 2'),
    # search
    busy('search', 15, 'test/blackbox/search/search_test.py --server {server} --shards 2', covers=('src/search/',)),
    waiting('search-cluster', 25, 'test/blackbox/search/search_cluster_test.py --server {server} --shards 2'),
    waiting('search-files', 8, 'test/blackbox/search/search_files_test.py --server {server} --admin {admin} '
            '--shards 2', covers=('src/store/rdb/',)),
    waiting('search-strain', 15, 'test/blackbox/search/search_strain_test.py --server {server} --shards 2'),
    # persistence
    busy('data-directory', 4, 'test/blackbox/persistence/data_directory_test.py --server {server} --shards 2'),
    busy('cancel', 1, 'test/blackbox/persistence/cancel_test.py --server {server} --shards 2'),
    busy('persistence', 30, 'test/blackbox/persistence/persistence_test.py --server {server} --shards 2'),
    # placement
    waiting('cluster-map', 1, 'test/blackbox/placement/cluster_map_test.py --server {server} --shards 2'),
    waiting('departure', 17, 'test/blackbox/clients/departure_test.py --server {server} --shards 2'),
    waiting('forwarding', 40, 'test/blackbox/placement/forwarding_test.py --server {server} --shards 2'),
    waiting('forwarding-moves', 7, 'test/blackbox/placement/forwarding_moves_test.py --server {server} --shards 2'),
    waiting('hot-replicas', 10, 'test/blackbox/placement/hot_replicas_test.py --server {server} --shards 2'),
    waiting('relay', 15, 'test/blackbox/placement/relay_test.py --server {server} --shards 2'),
    waiting('tokens', 10, 'test/blackbox/placement/tokens_test.py --server {server} --shards 2'),
    # scripting
    busy('eval-4', 10, 'test/blackbox/scripting/eval_test.py --server {server} --shards 4'),
    busy('functions', 2, 'test/blackbox/scripting/functions_test.py --server {server} --shards 4'),
    # shards
    busy('concurrency-4', 15, 'test/blackbox/shards/concurrency_test.py --server {server} --shards 4'),
    busy('fairness', 4, 'test/blackbox/shards/fairness_test.py --server {server} --shards 4'),
    busy('gather', 1, 'test/blackbox/shards/gather_test.py --server {server}'),
    # sim
    busy('sim-scenarios', 140, 'test/sim/scenario_test.py', parts=3, needs=SIMULATOR, covers=('sim/',)),
    # telemetry
    waiting('doctor', 30, 'test/blackbox/telemetry/doctor_test.py --server {server} --shards 2'),
    busy('info', 2, 'test/blackbox/telemetry/info_test.py --server {server} --shards 2'),
    busy('http', 4, 'test/blackbox/telemetry/http_test.py --server {server} --shards 2'),
    busy('top', 7, 'test/blackbox/telemetry/top_test.py --server {server} --shards 3'),
    # tools
    busy('bench-traces', 1, 'test/counted.py test/bench_traces_test.py'),
    busy('check-docs', 4, 'test/counted.py test/check_docs_test.py', covers=('tools/check_docs.py',)),
    busy('containers', 1, 'test/counted.py test/containers_test.py'),
    busy('deps', 1, 'test/counted.py test/deps_test.py'),
    busy('sources', 1, 'test/counted.py test/sources_test.py', covers=('tools/peers.sh', 'test/client_suites/')),
    busy('runner', 3, 'test/counted.py test/runner_test.py',
         covers=('test/run.py', 'test/runner/', 'test/expected_skips.txt')),
    # upgrade
    waiting('upgrade-old-members', 30, 'test/blackbox/upgrade/old_members_test.py --server {server}'),
]
SLOW = [
    # apps
    busy('apps', 50, 'test/apps/run.py --server {server} --shards 4', needs=PACKAGES, covers=('test/apps/',)),
    busy('apps-cluster', 65, 'test/apps/cluster_test.py --server {server} --shards 2', needs=PACKAGES),
    busy('apps-consistent', 12, 'test/apps/run.py --server {server} --shards 2 --topology consistent bullmq socketio',
         needs=PACKAGES),
    busy('apps-sentinel', 20, 'test/apps/sentinel_test.py --server {server} --shards 2', needs=PACKAGES),
    # archive
    waiting('archive-shares', 140, 'test/blackbox/archive/archive_shares_test.py --server {server} --shards 2',
            parts=4),
    waiting('backup', 135, 'test/blackbox/archive/backup_test.py --server {server} --shards 2', parts=4),
    waiting('s3', 35, 'test/blackbox/archive/s3_test.py --server {server} --shards 1', needs=PACKAGES + TOOLS),
    # client_suites
    busy('client-modules', 30, 'test/client_suites/modules.py --server {server}', needs=PACKAGES),
    busy('client-modules-consistent', 50, 'test/client_suites/modules.py --server {server} --topology consistent',
         needs=PACKAGES),
    # clients
    busy('acl-1', 6, 'test/blackbox/clients/acl_test.py --server {server} --shards 1'),
    busy('blocking-1', 4, 'test/blackbox/clients/blocking_test.py --server {server} --shards 1'),
    busy('client-benchmark', 15, 'test/clients/benchmark_test.py --server {server}'),
    busy('client-cluster', 20, 'test/clients/cluster_test.py --server {server} --shards 2', needs=PACKAGES),
    busy('client-node', 10, 'test/clients/node_test.py --server {server} --shards 2', needs=PACKAGES,
         covers=('test/clients/node/',)),
    busy('client-node-consistent', 12, 'test/clients/node_test.py --server {server} --shards 2 --topology consistent',
         needs=PACKAGES),
    busy('client-redis-py-active-active', 6, 'test/clients/redis_py_test.py --server {server} --shards 2 --topology '
         'active-active'),
    busy('client-redis-py-consistent', 9, 'test/clients/redis_py_test.py --server {server} --shards 2 --topology '
         'consistent'),
    # Only tests with one connection: on a busy machine, two may use different holders of a key.
    busy('client-redis-py-partitioned', 6, 'test/clients/redis_py_test.py --server {server} --shards 2 --topology '
         'partitioned strings_and_expiry pipeline_is_a_transaction deep_pipeline_without_transaction binary_and_big '
         'iterators collections error_replies'),
    busy('large-values', 30, 'test/blackbox/clients/large_values_test.py --server {server} --shards 2'),
    busy('pubsub-1', 9, 'test/blackbox/clients/pubsub_test.py --server {server} --shards 1'),
    busy('tls', 40, 'test/blackbox/clients/tls_test.py --server {server} --shards 2', needs=PACKAGES),
    busy('wire-differential', 8, 'test/blackbox/clients/wire_differential_test.py --server {server} --shards 2'),
    # cluster
    waiting('cluster-2', 100, 'test/blackbox/cluster/cluster_test.py --server {server} --shards 2', parts=3),
    waiting('drain', 30, 'test/blackbox/cluster/drain_test.py --server {server} --shards 2'),
    waiting('newest-cluster', 20, 'test/blackbox/cluster/newest_cluster_test.py --server {server} --shards 2'),
    waiting('client-state', 12, 'test/blackbox/cluster/client_state_test.py --server {server} --shards 2'),
    waiting('cluster-clients', 35, 'test/blackbox/cluster/cluster_clients_test.py --server {server} --shards 2'),
    waiting('group-replay', 15, 'test/blackbox/cluster/group_replay_test.py --server {server} --shards 2'),
    waiting('handover', 30, 'test/blackbox/cluster/handover_test.py --server {server} --shards 2'),
    waiting('idle-consumers', 15, 'test/blackbox/cluster/idle_consumers_test.py --server {server} --shards 2'),
    waiting('settling', 20, 'test/blackbox/cluster/settling_test.py --server {server} --shards 2'),
    waiting('min-replicas', 35, 'test/blackbox/cluster/min_replicas_test.py --server {server} --shards 2'),
    waiting('links', 65, 'test/blackbox/cluster/links_test.py --server {server} --shards 2', parts=2),
    waiting('member-files', 35, 'test/blackbox/cluster/member_files_test.py --server {server} --shards 2'),
    waiting('network', 15, 'test/blackbox/cluster/network_test.py --server {server} --shards 2'),
    waiting('outage', 90, 'test/blackbox/cluster/outage_test.py --server {server} --shards 2', parts=3),
    waiting('restart', 75, 'test/blackbox/cluster/restart_test.py --server {server} --shards 2', parts=3),
    waiting('secret-rotation', 15, 'test/blackbox/cluster/secret_rotation_test.py --server {server} --shards 2'),
    waiting('sentinel-access', 5, 'test/blackbox/cluster/sentinel_access_test.py --server {server} --shards 2'),
    waiting('sentinel-master', 35, 'test/blackbox/cluster/sentinel_master_test.py --server {server} --shards 2'),
    waiting('sentinel-port', 25, 'test/blackbox/cluster/sentinel_port_test.py --server {server} --shards 2'),
    waiting('edited-files', 70, 'test/blackbox/cluster/edited_files_test.py --server {server} --shards 2', parts=2),
    waiting('shared-config', 65, 'test/blackbox/cluster/shared_config_test.py --server {server} --shards 2', parts=2),
    waiting('cluster-name', 30, 'test/blackbox/cluster/cluster_name_test.py --server {server} --shards 2',
            needs=LAST_RELEASE),
    waiting('joining', 60, 'test/blackbox/cluster/joining_test.py --server {server} --shards 2'),
    waiting('wholeness', 70, 'test/blackbox/cluster/wholeness_test.py --server {server} --shards 2', parts=2),
    waiting('strays', 90, 'test/blackbox/cluster/strays_test.py --server {server} --shards 2'),
    waiting('repeats', 90, 'test/blackbox/cluster/repeats_test.py --server {server} --shards 2', parts=2),
    waiting('link-resets', 25, 'test/blackbox/cluster/link_resets_test.py --server {server} --shards 2'),
    waiting('slow-links', 45, 'test/blackbox/cluster/slow_links_test.py --server {server} --shards 2'),
    waiting('slow-transfers', 70, 'test/blackbox/cluster/slow_transfers_test.py --server {server} --shards 2'),
    waiting('sites', 130, 'test/blackbox/cluster/sites_test.py --server {server} --admin {admin} --shards 2', parts=2),
    waiting('hung-disk', 45, 'test/blackbox/cluster/hung_disk_test.py --server {server} --shards 2'),
    waiting('subscribers', 20, 'test/blackbox/cluster/subscribers_test.py --server {server} --shards 2'),
    waiting('tls-links', 50, 'test/blackbox/cluster/tls_links_test.py --server {server} --shards 2', parts=2),
    # commands
    busy('command-table', 30, 'test/counted.py test/blackbox/commands/command_table_test.py WEFT_SERVER={server}',
         covers=('src/command/table/', 'tools/gen_commands.py')),
    busy('dump', 10, 'test/blackbox/commands/dump_test.py --server {server} --shards 2'),
    busy('parity', 8, 'test/blackbox/commands/parity_test.py --server {server}'),
    busy('script', 40, 'test/blackbox/commands/script_test.py --server {server}', covers=('test/scripts/',)),
    busy('server-commands-1', 9, 'test/blackbox/commands/server_commands_test.py --server {server} --shards 1'),
    busy('stream-group', 9, 'test/blackbox/commands/stream_group_test.py --server {server} --shards 2'),
    busy('stream-newer', 6, 'test/blackbox/commands/stream_newer_test.py --server {server} --shards 2'),
    # config
    busy('config', 10, 'test/blackbox/config/config_test.py --server {server} --shards 3'),
    waiting('notify', 20, 'test/blackbox/config/notify_test.py --server {server} --shards 2'),
    waiting('secret-line-ends', 15, 'test/blackbox/config/secret_line_ends_test.py --server {server} --shards 1',
            needs=LAST_RELEASE),
    busy('tune-node', 30, 'test/blackbox/config/tune_node_test.py --server {server} --shards 2', needs=TOOLS),
    # console
    busy('console', 85, 'test/console/run.py --server {server}', needs=PACKAGES,
         covers=('src/console/pages/', 'test/console/')),
    # differential
    busy('differential-1', 25, 'test/differential/run.py --server {server} --shards 1 --commands 25000 --seed '
         '1487308887 --lenient-encodings'),
    busy('differential-4', 25, 'test/differential/run.py --server {server} --shards 4 --commands 25000 --seed '
         '699035699 --lenient-encodings', covers=('test/differential/',)),
    busy('differential-three-nodes-long', 25, 'test/differential/three_nodes.py --server {server} --shards 4 --seed 2 '
         '--sequences 120'),
    busy('differential-redis88', 7, 'test/differential/run.py --peer redis88 --events --server {server} --shards 2 '
         '--commands 8000 --seed 88 --lenient-encodings'),
    busy('differential-selftest', 20, 'test/differential/selftest.py'),
    busy('events-1', 8, 'test/differential/run.py --events --server {server} --shards 1 --commands 8000 --seed 77 '
         '--lenient-encodings'),
    # docs
    waiting('procedures', 40, 'test/docs/procedures_test.py --server {server} --shards 1',
            covers=('docs/reference/procedures.md',)),
    waiting('lifecycle', 50, 'test/docs/lifecycle_test.py --server {server} --admin {admin} --shards 1',
            covers=('docs/operate/lifecycle.md', 'tools/admin/')),
    busy('quickstart', 10, 'test/docs/quickstart_test.py --server {server} --admin {admin}', needs=PACKAGES,
         covers=('README.md', 'docs/develop/semantic-cache.md')),
    # home
    waiting('home-causal', 12, 'test/blackbox/home/home_causal_test.py --server {server} --shards 2'),
    waiting('home-copy', 60, 'test/blackbox/home/home_copy_test.py --server {server} --shards 2', parts=2),
    waiting('home-listeners', 70, 'test/blackbox/home/home_listeners_test.py --server {server} --shards 2', parts=2),
    waiting('home-faults', 60, 'test/blackbox/home/home_faults_test.py --server {server} --shards 2', parts=2),
    waiting('home-listing', 20, 'test/blackbox/home/home_listing_test.py --server {server} --shards 2'),
    waiting('home-messages', 25, 'test/blackbox/home/home_messages_test.py --server {server} --shards 2'),
    waiting('home-moves', 90, 'test/blackbox/home/home_moves_test.py --server {server} --shards 2', parts=3),
    waiting('home-observe', 20, 'test/blackbox/home/home_observe_test.py --server {server} --shards 2'),
    waiting('home-offers', 15, 'test/blackbox/home/home_offers_test.py --server {server} --shards 2'),
    waiting('home-fairness', 15, 'test/blackbox/home/home_fairness_test.py --server {server} --shards 2'),
    waiting('home-partitions', 40, 'test/blackbox/home/partitions_test.py --server {server} --shards 2'),
    waiting('home-recovery', 60, 'test/blackbox/home/home_recovery_test.py --server {server} --shards 2', parts=2),
    waiting('home-routes', 35, 'test/blackbox/home/home_routes_test.py --server {server} --shards 2'),
    waiting('home-scripts', 15, 'test/blackbox/home/home_scripts_test.py --server {server} --shards 2'),
    waiting('home-storage', 130, 'test/blackbox/home/home_storage_test.py --server {server} --shards 2', parts=4),
    waiting('home-transactions', 5, 'test/blackbox/home/home_transactions_test.py --server {server} --shards 2'),
    waiting('read-waits', 15, 'test/blackbox/home/read_waits_test.py --server {server} --shards 2'),
    waiting('replica-reads', 30, 'test/blackbox/home/replica_reads_test.py --server {server} --shards 2'),
    waiting('presets', 15, 'test/blackbox/home/presets_test.py --server {server} --shards 2'),
    # kubernetes
    busy('kubernetes-chart', 5, 'test/kubernetes/chart_test.py --server {server}', needs=PACKAGES,
         covers=('deploy/helm/',)),
    waiting('kubernetes-life', 60, 'test/kubernetes/life_test.py --server {server}', needs=PACKAGES),
    busy('kubernetes-manifests', 20, 'test/kubernetes/manifests_test.py --server {server}', needs=PACKAGES,
         covers=('deploy/kubernetes/',)),
    waiting('kubernetes-pre-stop', 20, 'test/kubernetes/pre_stop_test.py --server {server} --shards 1', needs=PACKAGES),
    # maelstrom
    busy('maelstrom', 15, 'test/maelstrom/run.py --bin {maelstrom} --checker {history}', covers=('test/maelstrom/',)),
    busy('maelstrom-cluster-selftest', 2, 'test/maelstrom/cluster_selftest.py --bin {maelstrom} --checker {history}'),
    busy('maelstrom-selftest', 10, 'test/maelstrom/run.py --selftest --bin {maelstrom} --checker {history}'),
    # load
    waiting('load-members', 40, 'test/blackbox/load/members_test.py --server {server} --shards 2'),
    waiting('load-room', 15, 'test/blackbox/load/room_test.py --server {server} --shards 2'),
    waiting('load-primary', 25, 'test/blackbox/load/primary_test.py --server {server} --shards 2'),
    waiting('load-home', 25, 'test/blackbox/load/home_test.py --server {server} --shards 2'),
    # memory
    waiting('doubt', 50, 'test/blackbox/memory/doubt_test.py --server {server} --shards 2'),
    busy('headroom', 150, 'test/blackbox/memory/headroom_test.py --server {server} --shards 2', parts=3),
    busy('backpressure', 25, 'test/blackbox/memory/backpressure_test.py --server {server} --shards 2'),
    busy('resident', 95, 'test/blackbox/memory/resident_test.py --server {server} --shards 2', parts=2),
    busy('large-operations', 30, 'test/blackbox/memory/large_operations_test.py --server {server} --shards 2'),
    busy('large-keys', 35, 'test/blackbox/memory/large_keys_test.py --server {server} --shards 2'),
    busy('lazyfree', 15, 'test/blackbox/memory/lazyfree_test.py --server {server}'),
    busy('memory', 105, 'test/blackbox/memory/memory_test.py --server {server}', parts=2),
    waiting('restarted-cache', 60, 'test/blackbox/memory/restarted_cache_test.py --server {server} --shards 2'),
    busy('small-start', 50, 'test/blackbox/memory/small_start_test.py --server {server} --shards 2'),
    waiting('eviction-pace', 30, 'test/blackbox/memory/eviction_pace_test.py --server {server}'),
    waiting('shared-eviction', 95, 'test/blackbox/memory/shared_eviction_test.py --server {server} --shards 2',
            parts=3),
    # migration
    busy('followers-1', 9, 'test/blackbox/migration/followers_test.py --server {server} --shards 1 redis_7_follows '
         'redis_8_and_valkey_9_follow'),
    busy('followers-4', 90, 'test/blackbox/migration/followers_test.py --server {server} --shards 4', parts=2),
    busy('redis-cluster', 3, 'test/blackbox/migration/redis_cluster_test.py --server {server} --shards 2'),
    busy('replica', 25, 'test/blackbox/migration/replica_test.py --server {server} --shards 2'),
    busy('round-trip', 6, 'test/blackbox/migration/round_trip_test.py --server {server} --shards 2'),
    # persistence
    busy('load', 20, 'test/blackbox/persistence/load_test.py --server {server} --shards 3'),
    busy('redis-files', 5, 'test/blackbox/persistence/redis_files_test.py --server {server} --shards 2'),
    busy('stop-start', 20, 'test/blackbox/persistence/stop_start_test.py --server {server} --shards 2'),
    waiting('waitaof', 40, 'test/blackbox/persistence/waitaof_test.py --server {server} --shards 2'),
    # placement
    waiting('holder-choice', 35, 'test/blackbox/placement/holder_choice_test.py --server {server} --shards 2'),
    waiting('placement', 65, 'test/blackbox/placement/placement_test.py --server {server} --shards 2', parts=2),
    waiting('keyspace-events', 30, 'test/blackbox/placement/keyspace_events_test.py --server {server} --shards 2'),
    waiting('restarted-holder', 8, 'test/blackbox/placement/restarted_holder_test.py --server {server} --shards 2'),
    waiting('placement-observe', 20, 'test/blackbox/placement/placement_observe_test.py --server {server} --shards 2'),
    waiting('whole-backup', 110, 'test/blackbox/placement/whole_backup_test.py --server {server} --shards 2', parts=3),
    # released
    busy('released-names', 4, 'test/released/names_test.py --server {server}', needs=(*TOOLS, 'build/weft-admin')),
    busy('released-stored', 80, 'test/released/stored_test.py --server {server}', parts=2,
         covers=('test/released/0.', 'test/released/version-')),
    # scripting
    busy('confined-scripts', 9, 'test/blackbox/scripting/confined_scripts_test.py --server {server}'),
    busy('eval-1', 9, 'test/blackbox/scripting/eval_test.py --server {server} --shards 1'),
    busy('libraries', 5, 'test/blackbox/scripting/libraries_test.py --server {server} --shards 3'),
    # shards
    busy('concurrency-1', 15, 'test/blackbox/shards/concurrency_test.py --server {server} --shards 1'),
    busy('concurrency-selftest', 4, 'test/blackbox/shards/selftest.py'),
    busy('reshard', 8, 'test/blackbox/shards/reshard_test.py --server {server}'),
    # sim
    busy('model', 80, 'test/sim/model_test.py --seeds 3 --seed 1 --lies 8 --model-check {model}'),
    busy('sim', 585, 'test/sim/sim_test.py --jobs 1', parts=6, needs=SIMULATOR),
    busy('sim-mutants', 90, 'test/sim/scenario_test.py --mutants', parts=2, needs=SIMULATOR, covers=('sim/',)),
    busy('sim-tape', 15, 'test/sim/tape_replay.py --seeds 5 --first-seed 12', needs=SIMULATOR),
    busy('trace-page', 45, 'test/sim/trace_page_test.py firstsight failure escapes odd', needs=PACKAGES + SIMULATOR,
         covers=('sim/trace/page/', 'test/sim/node/')),
    # models
    busy('json-merge-model', 10, 'test/models/json_merge.py', covers=('test/models/',)),
    # spin
    busy('spin', 120, 'test/spin/run.py', needs=PACKAGES, covers=('test/spin/',)),
    # tcl
    busy('tcl', 190, 'test/tcl/run.py --server {server} --jobs 2 --short', covers=('test/tcl/',)),
    waiting('tcl-home', 25, 'test/tcl/run.py --server {server} --shards 2 --jobs 1 --home --short '
            '--units pubsub,multi,keyspace'),
    # telemetry
    busy('export', 70, 'test/blackbox/telemetry/export_test.py --server {server} --shards 2', needs=PACKAGES),
    busy('metrics', 15, 'test/blackbox/telemetry/metrics_test.py --server {server} --shards 2', needs=PACKAGES),
    waiting('otlp-answers', 25, 'test/blackbox/telemetry/otlp_answers_test.py --server {server} --shards 1'),
    waiting('otlp-delta', 10, 'test/blackbox/telemetry/otlp_delta_test.py --server {server} --shards 2',
            needs=PACKAGES),
    busy('prometheus', 20, 'test/blackbox/telemetry/prometheus_test.py --server {server} --shards 2', needs=PACKAGES),
    # tools
    busy('bench', 20, 'test/counted.py test/bench_test.py', needs=TOOLS),
    busy('install', 55, 'test/counted.py test/install_test.py', needs=(*TOOLS, 'build/weft-admin')),
    busy('layers', 7, 'test/counted.py test/layers_test.py', needs=PACKAGES,
         covers=('tools/layers.py', 'tools/tidy.py')),
    busy('lint', 10, 'test/counted.py test/lint_test.py', needs=PACKAGES, covers=('tools/lint/',)),
    busy('make', 15, 'test/counted.py test/make_test.py', covers=('Makefile', 'mk/')),
    busy('mutants', 25, 'test/counted.py test/mutants_test.py'),
    busy('scale', 5, 'test/counted.py test/scale_test.py', needs=TOOLS, covers=('bench/scale',)),
    busy('tune', 55, 'test/counted.py test/tune_test.py', needs=TOOLS, covers=('tools/tune/',)),
    # upgrade
    waiting('upgrade-full-stop', 70, 'test/blackbox/upgrade/full_stop_test.py --server {server} --shards 2', parts=2),
    waiting('upgrade-groups', 5, 'test/blackbox/upgrade/group_upgrade_test.py --server {server} --shards 2',
            needs=LAST_RELEASE),
    waiting('upgrade-search', 4, 'test/blackbox/upgrade/search_upgrade_test.py --server {server} --shards 2',
            needs=LAST_RELEASE),
    waiting('upgrade-settings', 25, 'test/blackbox/upgrade/settings_upgrade_test.py --server {server} --shards 2',
            needs=LAST_RELEASE),
    waiting('upgrade-rolling', 180, 'test/blackbox/upgrade/rolling_upgrade_test.py --server {server} --shards 2',
            parts=4, needs=LAST_RELEASE),
    waiting('upgrade-workloads', 40, 'test/blackbox/upgrade/upgrade_test.py --server {server} --shards 2',
            needs=LAST_RELEASE),
]
RACES = [
    busy('race', 90, 'test/blackbox/shards/race_test.py --server {server} --shards 4'),
]
# These run on the release build, without DCHECKs.
ON_RELEASE = {
    # They measure memory or work.
    'backpressure', 'eviction-pace', 'headroom', 'large-keys', 'large-operations', 'lazyfree', 'memory', 'resident',
    'small-start', 'tune-node',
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
