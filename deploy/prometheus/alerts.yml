# Alerts for Tidegate nodes. Severity `page` needs immediate attention, typically because records are being lost or
# rejected. Severity `ticket` needs attention within days. Each `runbook` is a path in Tidegate's repository.
# The `unless` clauses suppress alerts that merely follow from a node failure, so that one cause raises one alert.
groups:
  - name: tidegate
    rules:
      - alert: TidegateDown
        expr: up{job="tidegate"} == 0
        for: 1m
        labels: {severity: page}
        annotations:
          summary: "{{ $labels.instance }} is not responding"
          description: "Check whether the process is running (systemctl status tidegate), read its log, and start it again. Acknowledged records are on disk. After a crash, the node checks the end of each log before it becomes ready."
          runbook: docs/guide/alerts.md#tidegatedown
      - alert: TidegateNodeMissing
        expr: max by (job) (tidegate_cluster_nodes{state="fenced"}) > 0 unless on (job) (up == 0 or tidegate_node_lease_valid == 0)
        for: 2m
        labels: {severity: page}
        annotations:
          summary: "The cluster is missing {{ $value | printf `%.0f` }} of its nodes"
          description: "A node is fenced, and either Prometheus does not scrape it or it has not finished starting. Run `tidegate node list` to see which node it is."
          runbook: docs/guide/alerts.md#tidegatenodemissing
      - alert: TidegatePartitionsOffline
        expr: tidegate_partitions{state="offline"} > 0
        for: 1m
        labels: {severity: page}
        annotations:
          summary: "{{ $value | printf `%.0f` }} partitions on {{ $labels.instance }} are offline and cannot be read or written"
          description: "Run `tidegate topic health` to see which partitions are offline and why. The node tries to open them again every 30 seconds. Other partitions are not affected."
          runbook: docs/guide/alerts.md#tidegatepartitionsoffline
      - alert: TidegatePartitionsReadOnly
        expr: tidegate_partitions{state="read-only"} > 0
        for: 1m
        labels: {severity: page}
        annotations:
          summary: "{{ $value | printf `%.0f` }} partitions on {{ $labels.instance }} are read-only"
          description: "A disk write or sync failed, and retries are failing too. Look for disk errors in the kernel log (dmesg). `tidegate topic health` lists the partitions."
          runbook: docs/guide/alerts.md#tidegatepartitionsreadonly
      - alert: TidegateDiskFull
        expr: tidegate_disk_full > 0
        labels: {severity: page}
        annotations:
          summary: "{{ $labels.instance }} is rejecting writes because its disk is full"
          description: "Delete a topic, trim a partition, or lower a topic's retention. Writes then resume without a restart. Do not remove files from the data directory by hand."
          runbook: docs/guide/alerts.md#tidegatediskfull
      - alert: TidegateDiskFullSoon
        expr: |
          predict_linear(tidegate_disk_free_bytes[6h], 24 * 3600) < 0
            and tidegate_disk_free_bytes / tidegate_disk_total_bytes < 0.4
          or tidegate_disk_free_bytes / tidegate_disk_total_bytes < 0.1
        for: 30m
        labels: {severity: ticket}
        annotations:
          summary: "The disk on {{ $labels.instance }} will be full within a day, or has less than 10% free"
          description: "The dashboard shows the largest topics. Limit them with `retention.bytes` or `retention.ms`, or add disk space."
          runbook: docs/guide/alerts.md#tidegatediskfullsoon
      - alert: TidegateRequestsFail
        expr: |
          100 * sum by (job, instance) (rate(tidegate_requests_total{code=~"5.."}[5m]))
            / sum by (job, instance) (rate(tidegate_requests_total[5m])) > 1
        for: 5m
        labels: {severity: page}
        annotations:
          summary: "{{ $value | printf `%.0f` }}% of the requests to {{ $labels.instance }} are failing"
          description: "Check the status codes on the dashboard. 503 means overload, a shutdown, a full disk, or a partition that rejects writes. 504 points to a slow disk. For 500, search the node's log for the `request_id`."
          runbook: docs/guide/alerts.md#tidegaterequestsfail
      - alert: TidegateKafkaRequestsFail
        expr: |
          sum by (job, instance, api, error) (rate(tidegate_kafka_partition_errors_total{error=~"CorruptMessage|KafkaStorageError|NotEnoughReplicas|RequestTimedOut|UnknownServerError"}[1m])) > 0
        for: 5m
        labels: {severity: page}
        annotations:
          summary: "Kafka {{ $labels.api }} requests to {{ $labels.instance }} are failing with {{ $labels.error }}"
          description: "Clients retry these requests until they time out. To find the cause, run `tidegate cluster health` and read the node's log."
          runbook: docs/guide/alerts.md#tidegatekafkarequestsfail
      - alert: TidegateSyncsAreSlow
        expr: histogram_quantile(0.99, sum by (job, instance, le) (rate(tidegate_log_fsync_seconds_bucket[5m]))) > 0.5
        for: 10m
        labels: {severity: ticket}
        annotations:
          summary: "1% of the disk syncs on {{ $labels.instance }} take longer than {{ $value | printf `%.1f` }} s"
          description: "Writes wait for a sync before they are acknowledged. Check what else is using the disk (iostat -x 1). `tidegate doctor --data-dir DIR` measures the sync time."
          runbook: docs/guide/alerts.md#tidegatesyncsareslow
      - alert: TidegateConnectionsRefused
        expr: increase(tidegate_connections_refused_total[5m]) > 0
        labels: {severity: ticket}
        annotations:
          summary: "{{ $labels.instance }} is refusing connections"
          description: "The node has reached `limit.connections`. Look for a client that opens a new connection for each request, or raise the limit."
          runbook: docs/guide/alerts.md#tidegateconnectionsrefused
      - alert: TidegateFileDescriptorsLow
        expr: 100 * process_open_fds{job="tidegate"} / process_max_fds{job="tidegate"} > 80
        for: 5m
        labels: {severity: ticket}
        annotations:
          summary: "{{ $labels.instance }} is using {{ $value | printf `%.0f` }}% of its file descriptors"
          description: "Each busy partition and each connection uses one file descriptor. Raise the limit (LimitNOFILE in the systemd unit) and restart the node, or delete unused topics."
          runbook: docs/guide/alerts.md#tidegatefiledescriptorslow
      - alert: TidegateCrashLooping
        expr: changes(process_start_time_seconds{job="tidegate"}[30m]) > 2
        labels: {severity: page}
        annotations:
          summary: "{{ $labels.instance }} has restarted {{ $value | printf `%.0f` }} times in 30 minutes"
          description: "The node logs the reason before it exits. If the log gives no reason, check whether the kernel's out-of-memory killer stopped it (dmesg)."
          runbook: docs/guide/alerts.md#tidegatecrashlooping
      - alert: TidegateRecordsLost
        expr: tidegate_recovery_lost_records_total > 0 and on (job, instance) time() - process_start_time_seconds < 86400
        labels: {severity: ticket}
        annotations:
          summary: "{{ $labels.instance }} lost {{ $value | printf `%.0f` }} records when its machine went down"
          description: "This affects topics with `durability=replicated`, whose writes are not synced to disk. The node's startup log lists the partitions. New records reuse the lost offsets, so reset any consumer that had read the lost records."
          runbook: docs/guide/alerts.md#tidegaterecordslost
      - alert: TidegateGroupFarBehind
        expr: tidegate_group_lag_records > 10000
        for: 5m
        labels: {severity: ticket}
        annotations:
          summary: "Consumer group {{ $labels.group }} is {{ $value | printf `%.0f` }} records behind on {{ $labels.topic }}"
          description: "`tidegate group describe` shows the group's members and which partitions are lagging. Retention deletes records whether or not they have been read."
          runbook: docs/guide/alerts.md#tidegategroupfarbehind
      - alert: TidegateCompactionFailed
        expr: tidegate_compaction_uncleanable_partitions > 0
        for: 5m
        labels: {severity: ticket}
        annotations:
          summary: "Compaction has failed for {{ $value | printf `%.0f` }} partitions on {{ $labels.instance }}"
          description: "These partitions keep growing, because they are not compacted again until the node restarts. The node's log gives the reason. To check the files, stop the node and run `tidegate log verify`."
          runbook: docs/guide/alerts.md#tidegatecompactionfailed
      - alert: TidegateNoController
        expr: sum by (job) (tidegate_cluster_active_controller) == 0
        for: 1m
        labels: {severity: page}
        annotations:
          summary: "The cluster has no controller"
          description: "Topics cannot be changed and leaders cannot be elected. Make sure that a majority of the voters is running. `tidegate cluster status` lists the voters."
          runbook: docs/guide/alerts.md#tidegatenocontroller
      - alert: TidegateTooFewReplicas
        expr: max by (job) (tidegate_cluster_under_min_isr_partitions) > 0
        for: 1m
        labels: {severity: page}
        annotations:
          summary: "{{ $value | printf `%.0f` }} partitions have too few in-sync replicas"
          description: "These partitions reject writes with `acks=all`. Run `tidegate partition list` to see which replicas are missing, and start their nodes."
          runbook: docs/guide/alerts.md#tidegatetoofewreplicas
      - alert: TidegateUnderReplicated
        expr: |
          max by (job) (tidegate_cluster_under_replicated_partitions) > 0
            unless on (job) ALERTS{alertname=~"Tidegate(Down|NodeMissing|NodeLeaseExpired)", alertstate="firing"}
        for: 5m
        labels: {severity: ticket}
        annotations:
          summary: "{{ $value | printf `%.0f` }} partitions are under-replicated"
          description: "One more failure could make these partitions unavailable. No node is reported as down, so look for a slow disk or a network problem. `tidegate partition list` shows which replicas are out of sync."
          runbook: docs/guide/alerts.md#tidegateunderreplicated
      - alert: TidegateFollowerSlow
        expr: tidegate_replica_lag_max_seconds > 2 unless on (job) (tidegate_cluster_under_replicated_partitions > 0)
        for: 5m
        labels: {severity: ticket}
        annotations:
          summary: "A follower of {{ $labels.instance }} is {{ $value | printf `%.0f` | humanizeDuration }} behind"
          description: "As long as the follower counts as in sync, it delays writes with `acks=all`. Check the other nodes' disks and network."
          runbook: docs/guide/alerts.md#tidegatefollowerslow
      - alert: TidegateNodeLeaseExpired
        expr: tidegate_node_lease_valid == 0
        for: 1m
        labels: {severity: page}
        annotations:
          summary: "{{ $labels.instance }} is rejecting requests because its node lease has expired"
          description: "The node needs a majority of the voters to renew its lease. Check its network, and check that a majority of the voters is running."
          runbook: docs/guide/alerts.md#tidegatenodeleaseexpired
      - alert: TidegateReplicaStalled
        expr: tidegate_replicas_stalled > 0
        for: 5m
        labels: {severity: page}
        annotations:
          summary: "{{ $value }} replicas on {{ $labels.instance }} are out of sync and making no progress"
          description: "The partitions' leaders are online. Check the network between this node and the leaders, and the logs on both sides."
          runbook: docs/guide/alerts.md#tidegatereplicastalled
      - alert: TidegateLimitExhausted
        expr: tidegate_limit_wait_seconds{limit!="file_removals"} > 30
        for: 2m
        labels: {severity: page}
        annotations:
          summary: "Requests on {{ $labels.instance }} have waited over 30 seconds because the {{ $labels.limit }} limit is exhausted"
          description: "`tidegate quota usage` shows which user is holding the resource. Look for a slow disk, a slow follower, or clients that are not reading their responses."
          runbook: docs/guide/alerts.md#tidegatelimitexhausted
      - alert: TidegateReplicaDamaged
        expr: increase(tidegate_replicas_discarded_total[1h]) > 0
        labels: {severity: ticket}
        annotations:
          summary: "{{ $labels.instance }} has found a damaged replica"
          description: "The node re-replicates the partition automatically. Its disk may be failing, so look for disk errors in the kernel log (dmesg)."
          runbook: docs/guide/alerts.md#tidegatereplicadamaged
      - alert: TidegateCertificateExpires
        expr: min by (job, instance) (tidegate_tls_certificate_expiry_seconds > 0) - time() < 14 * 86400
        labels: {severity: ticket}
        annotations:
          summary: "A TLS certificate on {{ $labels.instance }} expires within two weeks"
          description: "Clients and other nodes will reject the certificate once it expires. Replace the certificate files; no restart is needed."
          runbook: docs/guide/alerts.md#tidegatecertificateexpires
      - alert: TidegateClockSkew
        expr: tidegate_clock_skew_seconds > 30
        labels: {severity: page}
        annotations:
          summary: "The clock on {{ $labels.instance }} may be wrong"
          description: >-
            The system clock has jumped, or differs from the other nodes' clocks. If it is wrong, correct it at once,
            or data can expire early.
          runbook: docs/guide/alerts.md#tidegateclockskew
      - alert: TidegateTransactionOpen
        expr: tidegate_transaction_oldest_seconds > 120
        for: 1m
        labels: {severity: ticket}
        annotations:
          summary: "An open transaction has blocked readers on {{ $labels.instance }} for {{ $value | printf `%.0f` | humanizeDuration }}"
          description: "`tidegate transaction list` shows who started the transaction. If that application has exited, run `tidegate transaction abort`."
          runbook: docs/guide/alerts.md#tidegatetransactionopen
      - alert: TidegateQueueStalled
        expr: max by (job, queue) (tidegate_queue_stalled) > 0
        for: 5m
        labels: {severity: page}
        annotations:
          summary: "Queue {{ $labels.queue }} is stalled"
          description: "The queue cannot do part of its work, or its push endpoint is failing or disabled. Run `tidegate queue describe` to see the cause. The stall does not drop any records."
          runbook: docs/guide/alerts.md#tidegatequeuestalled
      - alert: TidegateQueueBehind
        expr: max by (job, queue) (tidegate_queue_oldest_ready_seconds) > 900
        for: 5m
        labels: {severity: ticket}
        annotations:
          summary: "The next record in queue {{ $labels.queue }} has been waiting for {{ $value | printf `%.0f` | humanizeDuration }}"
          description: "Start more workers, or resume the queue if it is paused. `tidegate queue describe` shows its workers."
          runbook: docs/guide/alerts.md#tidegatequeuebehind
      - alert: TidegateQueueLostRecords
        expr: sum by (job, queue, end) (increase(tidegate_queue_ended_records_total{end="lost"}[1h])) > 0
        labels: {severity: page}
        annotations:
          summary: "Records were deleted before queue {{ $labels.queue }} had processed them"
          description: "The partition was trimmed, it exceeded `retention.bytes`, or `queue.hold.ms` ran out. `tidegate queue dead` shows the lost offsets."
          runbook: docs/guide/alerts.md#tidegatequeuelostrecords
      - alert: TidegateQueueGivesUp
        expr: sum by (job, queue, end) (increase(tidegate_queue_ended_records_total{end=~"dead|expired|compacted"}[1h])) > 0
        labels: {severity: ticket}
        annotations:
          summary: "Queue {{ $labels.queue }} has given up on some records (reason: {{ $labels.end }})"
          description: "No worker acknowledged these records. `tidegate queue dead` shows the dead letters, and `tidegate queue redrive` delivers them again."
          runbook: docs/guide/alerts.md#tidegatequeuegivesup
