# Alerts for Tidegate nodes. `page` is for what loses or refuses records now, `ticket` for what will if nobody acts within days.
# Each `runbook` is a path in Tidegate's repository.
# One cause raises one alert: `unless` holds back those that only repeat a node's failure.
groups:
  - name: tidegate
    rules:
      - alert: TidegateDown
        expr: up{job="tidegate"} == 0
        for: 1m
        labels: {severity: page}
        annotations:
          summary: "{{ $labels.instance }} does not answer"
          description: "Look whether the process runs (systemctl status tidegate) and read its log. What was acknowledged is on disk. Start it again; a start after a crash reads the end of each log first."
          runbook: docs/guide/alerts.md#tidegatedown
      - alert: TidegateNodeMissing
        expr: max by (job) (tidegate_cluster_nodes{state="fenced"}) > 0 unless on (job) (up == 0 or tidegate_node_lease_valid == 0)
        for: 2m
        labels: {severity: page}
        annotations:
          summary: "The cluster lacks {{ $value | printf `%.0f` }} of its nodes"
          description: "No other alert names the node: it is no target of Prometheus, or it does not finish its start. `tidegate node list` shows it as fenced."
          runbook: docs/guide/alerts.md#tidegatenodemissing
      - alert: TidegatePartitionsOffline
        expr: tidegate_partitions{state="offline"} > 0
        for: 1m
        labels: {severity: page}
        annotations:
          summary: "{{ $value | printf `%.0f` }} partitions on {{ $labels.instance }} are closed: nobody can read or write them"
          description: "Run `tidegate topic health` to see which and why. The others serve. The node tries to open them again every 30 seconds."
          runbook: docs/guide/alerts.md#tidegatepartitionsoffline
      - alert: TidegatePartitionsReadOnly
        expr: tidegate_partitions{state="read-only"} > 0
        for: 1m
        labels: {severity: page}
        annotations:
          summary: "{{ $value | printf `%.0f` }} partitions on {{ $labels.instance }} take no writes"
          description: "A write or a sync has failed, and still fails when the node tries again. Look for disk errors in the system's log (dmesg); `tidegate topic health` names the partitions."
          runbook: docs/guide/alerts.md#tidegatepartitionsreadonly
      - alert: TidegateDiskFull
        expr: tidegate_disk_full > 0
        labels: {severity: page}
        annotations:
          summary: "{{ $labels.instance }} refuses records: its disk is full"
          description: "Delete a topic, trim a partition, or lower a topic's retention; then writes go on without a restart. Remove no file of the data directory by hand."
          runbook: docs/guide/alerts.md#tidegatediskfull
      - alert: TidegateDiskFullSoon
        expr: |
          predict_linear(tidegate_disk_free_bytes[6h], 24 * 3600) < 0
            and tidegate_disk_free_bytes / tidegate_disk_total_bytes < 0.4
          or tidegate_disk_free_bytes / tidegate_disk_total_bytes < 0.1
        for: 30m
        labels: {severity: ticket}
        annotations:
          summary: "The disk of {{ $labels.instance }} is full within a day, or has less than a tenth free"
          description: "The dashboard shows which topics are large. Bound them with `retention.bytes` or `retention.ms`, or add room."
          runbook: docs/guide/alerts.md#tidegatediskfullsoon
      - alert: TidegateRequestsFail
        expr: |
          100 * sum by (job, instance) (rate(tidegate_requests_total{code=~"5.."}[5m]))
            / sum by (job, instance) (rate(tidegate_requests_total[5m])) > 1
        for: 5m
        labels: {severity: page}
        annotations:
          summary: "{{ $value | printf `%.0f` }}% of the requests to {{ $labels.instance }} fail"
          description: "The dashboard shows the status codes: 503 is overload, a stop, a full disk, or a partition that takes no writes; 504 a slow disk; 500 is in the node's log with its `request_id`."
          runbook: docs/guide/alerts.md#tidegaterequestsfail
      - alert: TidegateKafkaRequestsFail
        expr: |
          sum by (job, instance, api, error) (rate(tidegate_kafka_partition_errors_total{error=~"CorruptMessage|KafkaStorageError|NotEnoughReplicas|RequestTimedOut|UnknownServerError"}[1m])) > 0
        for: 5m
        labels: {severity: page}
        annotations:
          summary: "Kafka's clients get {{ $labels.error }} for {{ $labels.api }} from {{ $labels.instance }}"
          description: "Clients repeat these requests until their time is up. `tidegate cluster health` and the node's log name the cause."
          runbook: docs/guide/alerts.md#tidegatekafkarequestsfail
      - alert: TidegateSyncsAreSlow
        expr: histogram_quantile(0.99, sum by (job, instance, le) (rate(tidegate_log_fsync_seconds_bucket[5m]))) > 0.5
        for: 10m
        labels: {severity: ticket}
        annotations:
          summary: "One sync of a hundred on {{ $labels.instance }} takes longer than {{ $value | printf `%.1f` }} s"
          description: "Every acknowledged write waits for a sync. Look for what else loads the disk (iostat -x 1); `tidegate doctor --data-dir DIR` measures it."
          runbook: docs/guide/alerts.md#tidegatesyncsareslow
      - alert: TidegateConnectionsRefused
        expr: increase(tidegate_connections_refused_total[5m]) > 0
        labels: {severity: ticket}
        annotations:
          summary: "{{ $labels.instance }} refuses connections"
          description: "As many are open as `limit.connections` allows. Look for a client that opens one for each request, or raise the limit."
          runbook: docs/guide/alerts.md#tidegateconnectionsrefused
      - alert: TidegateFileDescriptorsLow
        expr: 100 * process_open_fds{job="tidegate"} / process_max_fds{job="tidegate"} > 80
        for: 5m
        labels: {severity: ticket}
        annotations:
          summary: "{{ $labels.instance }} has {{ $value | printf `%.0f` }}% of its file descriptors open"
          description: "Each partition and each connection takes one. Raise the limit (LimitNOFILE in the systemd unit) and restart the node, or delete unused topics."
          runbook: docs/guide/alerts.md#tidegatefiledescriptorslow
      - alert: TidegateCrashLooping
        expr: changes(process_start_time_seconds{job="tidegate"}[30m]) > 2
        labels: {severity: page}
        annotations:
          summary: "{{ $labels.instance }} has restarted {{ $value | printf `%.0f` }} times in 30 minutes"
          description: "Its log says why before each end. Look for the system's out-of-memory killer, too (dmesg)."
          runbook: docs/guide/alerts.md#tidegatecrashlooping
      - alert: TidegateRecordsLost
        expr: tidegate_recovery_lost_records_total > 0 and on (job, instance) time() - process_start_time_seconds < 86400
        labels: {severity: ticket}
        annotations:
          summary: "{{ $labels.instance }} lost {{ $value | printf `%.0f` }} records when its machine went down"
          description: "They were in topics with `durability=replicated`, whose writes are not synced. The log of the node's start names the partitions. Consumers that had read them are ahead of the log."
          runbook: docs/guide/alerts.md#tidegaterecordslost
      - alert: TidegateGroupFarBehind
        expr: tidegate_group_lag_records > 10000
        for: 5m
        labels: {severity: ticket}
        annotations:
          summary: "The group {{ $labels.group }} has not read {{ $value | printf `%.0f` }} records of {{ $labels.topic }}"
          description: "`tidegate group describe` shows its members and which partitions wait. Retention deletes records whether they were read or not."
          runbook: docs/guide/alerts.md#tidegategroupfarbehind
      - alert: TidegateCompactionFailed
        expr: tidegate_compaction_uncleanable_partitions > 0
        for: 5m
        labels: {severity: ticket}
        annotations:
          summary: "{{ $value | printf `%.0f` }} partitions on {{ $labels.instance }} are not compacted any more"
          description: "They grow until the node restarts. The node's log says why (`not compacted any more`); `tidegate log verify` checks the files of a stopped node."
          runbook: docs/guide/alerts.md#tidegatecompactionfailed
      - alert: TidegateNoController
        expr: sum by (job) (tidegate_cluster_active_controller) == 0
        for: 1m
        labels: {severity: page}
        annotations:
          summary: "The cluster has no controller"
          description: "Topics cannot be changed, and no leaders are elected. Start a majority of the voters; `tidegate cluster status` names them."
          runbook: docs/guide/alerts.md#tidegatenocontroller
      - alert: TidegateTooFewReplicas
        expr: max by (job) (tidegate_cluster_under_min_isr_partitions) > 0
        for: 1m
        labels: {severity: page}
        annotations:
          summary: "{{ $value | printf `%.0f` }} partitions have too few replicas in sync"
          description: "They refuse writes with `acks=all`. `tidegate partition list` shows which replicas are missing; start their nodes."
          runbook: docs/guide/alerts.md#tidegatetoofewreplicas
      - alert: TidegateUnderReplicated
        expr: |
          max by (job) (tidegate_cluster_under_replicated_partitions) > 0
            unless on (job) ALERTS{alertname=~"Tidegate(Down|NodeMissing|NodeLeaseExpired)", alertstate="firing"}
        for: 5m
        labels: {severity: ticket}
        annotations:
          summary: "{{ $value | printf `%.0f` }} partitions have a replica that is not in sync"
          description: "Another failure may stop them. No node is down for long, so one may have a slow disk or a bad network. `tidegate partition list` shows it."
          runbook: docs/guide/alerts.md#tidegateunderreplicated
      - alert: TidegateFollowerSlow
        expr: tidegate_replica_lag_max_seconds > 2 unless on (job) (tidegate_cluster_under_replicated_partitions > 0)
        for: 5m
        labels: {severity: ticket}
        annotations:
          summary: "A follower of {{ $labels.instance }} is {{ $value | printf `%.0f` | humanizeDuration }} behind"
          description: "Writes with `acks=all` wait for it while it is in sync. Check the disks and the network of the other nodes."
          runbook: docs/guide/alerts.md#tidegatefollowerslow
      - alert: TidegateNodeLeaseExpired
        expr: tidegate_node_lease_valid == 0
        for: 1m
        labels: {severity: page}
        annotations:
          summary: "{{ $labels.instance }} serves no requests"
          description: "The voters do not confirm it. Check its network, and that a majority of the voters runs."
          runbook: docs/guide/alerts.md#tidegatenodeleaseexpired
      - alert: TidegateReplicaStalled
        expr: tidegate_replicas_stalled > 0
        for: 5m
        labels: {severity: page}
        annotations:
          summary: "{{ $value }} replicas of {{ $labels.instance }} are out of sync and copy nothing"
          description: "Their leaders are online. Check the network between the nodes, and their logs."
          runbook: docs/guide/alerts.md#tidegatereplicastalled
      - alert: TidegateLimitExhausted
        expr: tidegate_limit_wait_seconds{limit!="file_removals"} > 30
        for: 2m
        labels: {severity: page}
        annotations:
          summary: "Requests on {{ $labels.instance }} wait long for the limit {{ $labels.limit }}"
          description: "`tidegate quota usage` shows who holds it. Look for a slow disk, a slow follower, or clients that do not read."
          runbook: docs/guide/alerts.md#tidegatelimitexhausted
      - alert: TidegateReplicaDamaged
        expr: increase(tidegate_replicas_discarded_total[1h]) > 0
        labels: {severity: ticket}
        annotations:
          summary: "{{ $labels.instance }} has found a damaged replica"
          description: "The node copies it anew by itself. Its disk may be failing."
          runbook: docs/guide/alerts.md#tidegatereplicadamaged
      - alert: TidegateCertificateExpires
        expr: min by (job, instance) (tidegate_tls_certificate_expiry_seconds > 0) - time() < 14 * 86400
        labels: {severity: ticket}
        annotations:
          summary: "The certificate of {{ $labels.instance }} expires within two weeks"
          description: "Clients and other nodes will refuse it. Replace its files; the node needs no restart."
          runbook: docs/guide/alerts.md#tidegatecertificateexpires
      - alert: TidegateClockSkew
        expr: tidegate_clock_skew_seconds > 30
        labels: {severity: page}
        annotations:
          summary: "The clock of {{ $labels.instance }} may be wrong"
          description: "It has jumped, or differs from that of other nodes. Correct it within an hour."
          runbook: docs/guide/alerts.md#tidegateclockskew
      - alert: TidegateTransactionOpen
        expr: tidegate_transaction_oldest_seconds > 120
        for: 1m
        labels: {severity: ticket}
        annotations:
          summary: "A transaction has held up readers on {{ $labels.instance }} for {{ $value | printf `%.0f` | humanizeDuration }}"
          description: "`tidegate transaction list` shows its caller, and `tidegate transaction abort` ends it."
          runbook: docs/guide/alerts.md#tidegatetransactionopen
      - alert: TidegateQueueStalled
        expr: max by (job, queue) (tidegate_queue_stalled) > 0
        for: 5m
        labels: {severity: page}
        annotations:
          summary: "A part of the queue {{ $labels.queue }} has stopped"
          description: "`tidegate queue describe` names the reason. No record is dropped for it."
          runbook: docs/guide/alerts.md#tidegatequeuestalled
      - alert: TidegateQueueBehind
        expr: max by (job, queue) (tidegate_queue_oldest_ready_seconds) > 900
        for: 5m
        labels: {severity: ticket}
        annotations:
          summary: "The next record of the queue {{ $labels.queue }} has waited for {{ $value | printf `%.0f` | humanizeDuration }}"
          description: "Start more workers, or resume the queue. `tidegate queue describe` shows its workers."
          runbook: docs/guide/alerts.md#tidegatequeuebehind
      - alert: TidegateQueueLostRecords
        expr: sum by (job, queue, end) (increase(tidegate_queue_ended_records_total{end="lost"}[1h])) > 0
        labels: {severity: page}
        annotations:
          summary: "A topic has deleted open records of the queue {{ $labels.queue }}"
          description: "`tidegate queue dead` names their offsets. A trim, `retention.bytes` or `queue.hold.ms` has ended them."
          runbook: docs/guide/alerts.md#tidegatequeuelostrecords
      - alert: TidegateQueueGivesUp
        expr: sum by (job, queue, end) (increase(tidegate_queue_ended_records_total{end=~"dead|expired|compacted"}[1h])) > 0
        labels: {severity: ticket}
        annotations:
          summary: "Records of the queue {{ $labels.queue }} have ended as {{ $labels.end }}"
          description: "No worker has done them. `tidegate queue dead` shows the dead letters, and `tidegate queue redrive` delivers them again."
          runbook: docs/guide/alerts.md#tidegatequeuegivesup
