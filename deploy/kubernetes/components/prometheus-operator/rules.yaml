# Made by tools/gen_metrics.py of src/telemetry/metrics.json and views.json.
apiVersion: monitoring.coreos.com/v1
kind: PrometheusRule
metadata:
  name: weft
  labels:
    app.kubernetes.io/name: weft
spec:
  groups:
    - name: weft
      rules:
        - alert: WeftGone
          expr: "redis_up offset 10m unless redis_up unless on (namespace, pod) redis_up{pod!=\"\"}"
          for: 1m
          labels:
            severity: critical
          annotations:
            summary: "A node that was there ten minutes ago does not answer."
            runbook: "docs/runbook.md#weftgone"
        - alert: WeftShardStuck
          expr: "weft_snapshot_age_seconds > 5"
          for: 1m
          labels:
            severity: critical
          annotations:
            summary: "A shard has not finished a turn for seconds; its clients wait."
            runbook: "docs/runbook.md#weftshardstuck"
        - alert: WeftScriptBusy
          expr: "weft_script_busy == 1"
          for: 0m
          labels:
            severity: critical
          annotations:
            summary: "A script does not end, and all who need keys are answered -BUSY."
            runbook: "docs/runbook.md#weftscriptbusy"
        - alert: WeftMemoryNearLimit
          expr: "redis_memory_used_bytes > 0.9 * redis_memory_max_bytes and redis_memory_max_bytes > 0 and rate(redis_evicted_keys_total[5m]) == 0"
          for: 5m
          labels:
            severity: warning
          annotations:
            summary: "Memory is above 90 % of maxmemory, and nothing is evicted."
            runbook: "docs/runbook.md#weftmemorynearlimit"
        - alert: WeftWritesRefusedForMemory
          expr: "rate(weft_oom_errors_total[2m]) > 0"
          for: 1m
          labels:
            severity: critical
          annotations:
            summary: "Writes are refused with -OOM."
            runbook: "docs/runbook.md#weftwritesrefusedformemory"
        - alert: WeftMachineMemory
          expr: "redis_memory_used_rss_bytes > 0.9 * redis_total_system_memory_bytes"
          for: 5m
          labels:
            severity: critical
          annotations:
            summary: "The process has more than 90 % of the machine's or the container's memory."
            runbook: "docs/runbook.md#weftmachinememory"
        - alert: WeftClientsNearLimit
          expr: "redis_connected_clients > 0.9 * redis_max_clients"
          for: 2m
          labels:
            severity: warning
          annotations:
            summary: "More than 90 % of maxclients are connected."
            runbook: "docs/runbook.md#weftclientsnearlimit"
        - alert: WeftConnectionsRefused
          expr: "rate(redis_rejected_connections_total[2m]) > 0"
          for: 1m
          labels:
            severity: critical
          annotations:
            summary: "Connections are refused."
            runbook: "docs/runbook.md#weftconnectionsrefused"
        - alert: WeftShardSaturated
          expr: "rate(weft_shard_cpu_seconds_total[2m]) > 0.9"
          for: 10m
          labels:
            severity: warning
          annotations:
            summary: "A shard's thread uses more than 90 % of a CPU."
            runbook: "docs/runbook.md#weftshardsaturated"
        - alert: WeftStarvedOfCpu
          expr: "rate(weft_cpu_wait_seconds_total[2m]) > 0.2 * weft_shards"
          for: 5m
          labels:
            severity: warning
          annotations:
            summary: "Shards have work, but wait for a CPU a fifth of the time."
            runbook: "docs/runbook.md#weftstarvedofcpu"
        - alert: WeftLogFails
          expr: "redis_aof_last_write_status == 0"
          for: 0m
          labels:
            severity: critical
          annotations:
            summary: "The log cannot be written, and writes are refused."
            runbook: "docs/runbook.md#weftlogfails"
        - alert: WeftImageFails
          expr: "redis_rdb_last_bgsave_status == 0"
          for: 5m
          labels:
            severity: warning
          annotations:
            summary: "The last image could not be written."
            runbook: "docs/runbook.md#weftimagefails"
        - alert: WeftDiskNearlyFull
          expr: "weft_disk_free_bytes < 2 * weft_data_bytes"
          for: 5m
          labels:
            severity: warning
          annotations:
            summary: "The disk has less room than twice the data."
            runbook: "docs/runbook.md#weftdisknearlyfull"
        - alert: WeftDiskSlow
          expr: "rate(redis_aof_delayed_fsync[5m]) > 0"
          for: 2m
          labels:
            severity: warning
          annotations:
            summary: "Syncs take so long that answers wait for them."
            runbook: "docs/runbook.md#weftdiskslow"
        - alert: WeftArchiveLags
          expr: "weft_archive_lag_seconds > 60"
          for: 5m
          labels:
            severity: warning
          annotations:
            summary: "The archive is more than a minute behind: so much would be lost with the machine."
            runbook: "docs/runbook.md#weftarchivelags"
        - alert: WeftArchiveStopped
          expr: "weft_archive_state >= 5"
          for: 1m
          labels:
            severity: critical
          annotations:
            summary: "The node has given the archive up."
            runbook: "docs/runbook.md#weftarchivestopped"
        - alert: WeftArchiveUnfenced
          expr: "weft_archive_unfenced == 1"
          for: 5m
          labels:
            severity: warning
          annotations:
            summary: "The archive's store ignores conditional writes, so a second writer could damage the archive."
            runbook: "docs/runbook.md#weftarchiveunfenced"
        - alert: WeftPeerUnreachable
          expr: "weft_peer_link_up == 0"
          for: 1m
          labels:
            severity: warning
          annotations:
            summary: "There is no link with a member of the cluster."
            runbook: "docs/runbook.md#weftpeerunreachable"
        - alert: WeftPeerLags
          expr: "weft_peer_lag_seconds > 10 and weft_peer_link_up == 1"
          for: 2m
          labels:
            severity: warning
          annotations:
            summary: "A member is linked, but more than ten seconds behind."
            runbook: "docs/runbook.md#weftpeerlags"
        - alert: WeftDivergence
          expr: "increase(weft_cluster_differing_keys_total[1h]) > 0"
          for: 0m
          labels:
            severity: critical
          annotations:
            summary: "Members had different values for a key."
            runbook: "docs/runbook.md#weftdivergence"
        - alert: WeftClockOff
          expr: "abs(weft_cluster_skew_seconds) > 0.25"
          for: 5m
          labels:
            severity: warning
          annotations:
            summary: "This machine's clock is off against the cluster's time."
            runbook: "docs/runbook.md#weftclockoff"
        - alert: WeftMasterLinkDown
          expr: "redis_master_link_up == 0"
          for: 1m
          labels:
            severity: critical
          annotations:
            summary: "This replica has no link with its master."
            runbook: "docs/runbook.md#weftmasterlinkdown"
        - alert: WeftCertificateEnds
          expr: "weft_tls_certificate_expires_in_seconds < 14 * 86400"
          for: 0m
          labels:
            severity: warning
          annotations:
            summary: "The TLS certificate ends within two weeks."
            runbook: "docs/runbook.md#weftcertificateends"
