# promtool test rules alerts-test.yml
rule_files: [alerts.yml]
evaluation_interval: 1m
tests:
  # What is as it should be raises nothing, also not when a counter begins again after a restart.
  - interval: 1m
    input_series:
      - {series: 'up{job="tidegate",instance="a"}', values: "1x60"}
      - {series: 'tidegate_partitions{job="tidegate",instance="a",state="offline"}', values: "0x60"}
      - {series: 'tidegate_partitions{job="tidegate",instance="a",state="read-only"}', values: "0x60"}
      - {series: 'tidegate_partitions{job="tidegate",instance="a",state="online"}', values: "12x60"}
      - {series: 'tidegate_transaction_oldest_seconds{job="tidegate",instance="a"}', values: "60x60"}
      - {series: 'tidegate_disk_full{job="tidegate",instance="a"}', values: "0x60"}
      - {series: 'tidegate_disk_free_bytes{job="tidegate",instance="a",directory="/data"}', values: "800x60"}
      - {series: 'tidegate_disk_total_bytes{job="tidegate",instance="a",directory="/data"}', values: "1000x60"}
      - {series: 'tidegate_requests_total{job="tidegate",instance="a",api="produceRecords",code="200"}', values: "0+1000x30 0+1000x30"}
      - {series: 'tidegate_requests_total{job="tidegate",instance="a",api="produceRecords",code="503"}', values: "0+1x30 0+1x30"}
      - {series: 'tidegate_kafka_partition_errors_total{job="tidegate",instance="a",api="Produce",error="NotLeaderOrFollower"}', values: "0+10x60"}
      - {series: 'tidegate_log_fsync_seconds_bucket{job="tidegate",instance="a",le="0.001"}', values: "0+99x60"}
      - {series: 'tidegate_log_fsync_seconds_bucket{job="tidegate",instance="a",le="+Inf"}', values: "0+99x60"}
      - {series: 'tidegate_connections_refused_total{job="tidegate",instance="a"}', values: "0x60"}
      - {series: 'process_open_fds{job="tidegate",instance="a"}', values: "100x60"}
      - {series: 'process_max_fds{job="tidegate",instance="a"}', values: "1024x60"}
      - {series: 'process_start_time_seconds{job="tidegate",instance="a"}', values: "0x30 1800x30"}
      - {series: 'tidegate_recovery_lost_records_total{job="tidegate",instance="a"}', values: "0x60"}
      - {series: 'tidegate_compaction_uncleanable_partitions{job="tidegate",instance="a"}', values: "0x60"}
      - {series: 'tidegate_cluster_active_controller{job="tidegate",instance="a"}', values: "1x60"}
      - {series: 'tidegate_cluster_under_min_isr_partitions{job="tidegate",instance="a"}', values: "0x60"}
      - {series: 'tidegate_cluster_under_replicated_partitions{job="tidegate",instance="a"}', values: "0x60"}
      - {series: 'tidegate_replica_lag_max_seconds{job="tidegate",instance="a"}', values: "0x60"}
      - {series: 'tidegate_node_lease_valid{job="tidegate",instance="a"}', values: "1x60"}
      - {series: 'tidegate_replicas_discarded_total{job="tidegate",instance="a"}', values: "0x60"}
      - {series: 'tidegate_replicas_stalled{job="tidegate",instance="a"}', values: "0x60"}
      - {series: 'tidegate_limit_wait_seconds{job="tidegate",instance="a",limit="file_removals"}', values: "45x60"}
    promql_expr_test:
      - {expr: "count(ALERTS)", eval_time: 20m, exp_samples: []}
      - {expr: "count(ALERTS)", eval_time: 59m, exp_samples: []}
  # And what is not raises its alert: each of them fires here.
  - interval: 1m
    input_series:
      - {series: 'up{job="tidegate",instance="a"}', values: "0x60"}
      # These belong to other clusters, because each hides the alerts that it causes.
      - {series: 'tidegate_cluster_nodes{job="second",instance="a",state="fenced"}', values: "1x60"}
      - {series: 'tidegate_cluster_under_replicated_partitions{job="third",instance="a"}', values: "1x60"}
      - {series: 'tidegate_partitions{job="tidegate",instance="a",state="offline"}', values: "1x60"}
      - {series: 'tidegate_partitions{job="tidegate",instance="a",state="read-only"}', values: "3x60"}
      - {series: 'tidegate_disk_full{job="tidegate",instance="a"}', values: "1x60"}
      - {series: 'tidegate_disk_free_bytes{job="tidegate",instance="a",directory="/data"}', values: "390-1x60"}
      - {series: 'tidegate_disk_total_bytes{job="tidegate",instance="a",directory="/data"}', values: "1000x60"}
      - {series: 'tidegate_requests_total{job="tidegate",instance="a",api="produceRecords",code="200"}', values: "0+90x60"}
      - {series: 'tidegate_requests_total{job="tidegate",instance="a",api="produceRecords",code="503"}', values: "0+10x60"}
      - {series: 'tidegate_kafka_partition_errors_total{job="tidegate",instance="a",api="Produce",error="KafkaStorageError"}', values: "0+10x60"}
      - {series: 'tidegate_log_fsync_seconds_bucket{job="tidegate",instance="a",le="1"}', values: "0+90x60"}
      - {series: 'tidegate_log_fsync_seconds_bucket{job="tidegate",instance="a",le="2.5"}', values: "0+99x60"}
      - {series: 'tidegate_log_fsync_seconds_bucket{job="tidegate",instance="a",le="+Inf"}', values: "0+99x60"}
      - {series: 'tidegate_connections_refused_total{job="tidegate",instance="a"}', values: "0+1x60"}
      - {series: 'process_open_fds{job="tidegate",instance="a"}', values: "900x60"}
      - {series: 'process_max_fds{job="tidegate",instance="a"}', values: "1024x60"}
      - {series: 'process_start_time_seconds{job="tidegate",instance="a"}', values: "0+60x60"}
      - {series: 'tidegate_recovery_lost_records_total{job="tidegate",instance="a"}', values: "7x60"}
      - {series: 'tidegate_compaction_uncleanable_partitions{job="tidegate",instance="a"}', values: "1x60"}
      - {series: 'tidegate_cluster_active_controller{job="tidegate",instance="a"}', values: "0x60"}
      - {series: 'tidegate_cluster_under_min_isr_partitions{job="tidegate",instance="a"}', values: "1x60"}
      - {series: 'tidegate_replica_lag_max_seconds{job="tidegate",instance="a"}', values: "5x60"}
      - {series: 'tidegate_node_lease_valid{job="tidegate",instance="a"}', values: "0x60"}
      - {series: 'tidegate_replicas_discarded_total{job="tidegate",instance="a"}', values: "0x30 1x30"}
      - {series: 'tidegate_replicas_stalled{job="tidegate",instance="a"}', values: "2x60"}
      - {series: 'tidegate_limit_wait_seconds{job="tidegate",instance="a",limit="partition_bytes"}', values: "45x60"}
      - {series: 'tidegate_tls_certificate_expiry_seconds{job="tidegate",instance="a"}', values: "864000x60"}
      - {series: 'tidegate_transaction_oldest_seconds{job="tidegate",instance="a"}', values: "0x50 0+60x10"}
      - {series: 'tidegate_queue_stalled{job="tidegate",instance="a",queue="q"}', values: "1x60"}
      - {series: 'tidegate_queue_oldest_ready_seconds{job="tidegate",instance="a",queue="q"}', values: "0+60x60"}
      - {series: 'tidegate_queue_ended_records_total{job="tidegate",instance="a",queue="q",end="lost"}', values: "0x30 1x30"}
      - {series: 'tidegate_queue_ended_records_total{job="tidegate",instance="a",queue="q",end="dead"}', values: "0x30 1x30"}
    promql_expr_test:
      - {expr: 'count(count by (alertname) (ALERTS{alertstate="firing"}))', eval_time: 59m, exp_samples: [{labels: "{}", value: 28}]}
    alert_rule_test:
      - alertname: TidegateRequestsFail
        eval_time: 20m
        exp_alerts:
          - exp_labels: {severity: page, job: tidegate, instance: a}
            exp_annotations:
              summary: "10% of the requests to a are failing"
              description: "Check the status codes on the dashboard. 503 means overload, a shutdown, a full disk, or a partition that rejects writes. 504 points to a slow disk. For 500, search the node's log for the `request_id`."
              runbook: docs/guide/alerts.md#tidegaterequestsfail
  # One dead node raises one alert.
  - interval: 1m
    input_series:
      - {series: 'up{job="tidegate",instance="a"}', values: "1x60"}
      - {series: 'up{job="tidegate",instance="b"}', values: "1x5 0x20 stale"}
      - {series: 'tidegate_cluster_nodes{job="tidegate",instance="a",state="fenced"}', values: "0x5 1x55"}
      - {series: 'tidegate_cluster_under_replicated_partitions{job="tidegate",instance="a"}', values: "0x5 66x55"}
      - {series: 'tidegate_replica_lag_max_seconds{job="tidegate",instance="a"}', values: "0x5 0.137+60x55"}
    promql_expr_test:
      - {expr: 'count by (alertname) (ALERTS)', eval_time: 20m, exp_samples: [{labels: '{alertname="TidegateDown"}', value: 1}]}
      # Prometheus has lost the target, as it does with a pod that has no machine.
      - {expr: 'count by (alertname) (ALERTS)', eval_time: 50m, exp_samples: [{labels: '{alertname="TidegateNodeMissing"}', value: 1}]}
  # A node that is gone for moments, and never catches up, raises one alert too.
  - interval: 1m
    input_series:
      - {series: 'up{job="tidegate",instance="b"}', values: "1 1 1 0 1 1 1 0 1 1 1 0 1 1 1"}
      - {series: 'tidegate_cluster_nodes{job="tidegate",instance="a",state="fenced"}', values: "0 0 0 1 0 0 0 1 0 0 0 1 0 0 0"}
      - {series: 'tidegate_cluster_under_replicated_partitions{job="tidegate",instance="a"}', values: "66x14"}
      - {series: 'tidegate_replica_lag_max_seconds{job="tidegate",instance="a"}', values: "60+60x14"}
    promql_expr_test:
      - {expr: 'count by (alertname) (ALERTS{alertstate="firing"})', eval_time: 14m, exp_samples: [{labels: '{alertname="TidegateUnderReplicated"}', value: 1}]}
  # Numbers are round.
  - interval: 1m
    input_series:
      - {series: 'tidegate_replica_lag_max_seconds{job="tidegate",instance="a"}', values: "3.14159x10"}
    alert_rule_test:
      - alertname: TidegateFollowerSlow
        eval_time: 9m
        exp_alerts:
          - exp_labels: {severity: ticket, job: tidegate, instance: a}
            exp_annotations:
              summary: "A follower of a is 3s behind"
              description: "As long as the follower counts as in sync, it delays writes with `acks=all`. Check the other nodes' disks and network."
              runbook: docs/guide/alerts.md#tidegatefollowerslow
