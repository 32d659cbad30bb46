# Tests of the alert rules: promtool test rules tests/deploy/alerts.yml
# The first one is a healthy cluster, in which no alert fires. Each other test has a fault, and shows that its alert
# waits before it fires. run.sh checks that no alert lacks either test.
rule_files:
  - ../../deploy/prometheus/chronik.rules.yml

evaluation_interval: 1m

tests:
  - name: a healthy cluster
    interval: 1m
    input_series:
      - {series: 'up{job="chronik",instance="node1:9092"}', values: '1x130'}
      - {series: 'cluster_quorum_size{job="chronik",instance="node1:9092"}', values: '3x130'}
      - {series: 'cluster_size{job="chronik",instance="node1:9092"}', values: '3x130'}
      - {series: 'process_start_time_seconds{job="chronik",instance="node1:9092"}', values: '1000x130'}
      - {series: 'chronik_raft_handshakes_refused_total{job="chronik",instance="node1:9092",shard="0",reason="cluster"}', values: '0x130'}
      - {series: 'chronik_build_info{job="chronik",instance="node1:9092",version="0.1.0"}', values: '1x130'}
      - {series: 'raft_leader{job="chronik",instance="node1:9092",topic="__meta",partition="0"}', values: '0x130'}
      - {series: 'raft_leader{job="chronik",instance="node1:9092",topic="orders",partition="0"}', values: '1x130'}
      - {series: 'raft_term{job="chronik",instance="node1:9092",topic="orders",partition="0"}', values: '1x60 2x69'}
      - {series: 'partition_isr_size{job="chronik",instance="node1:9092",topic="orders",partition="0"}', values: '3x130'}
      - {series: 'partition_has_min_isr{job="chronik",instance="node1:9092",topic="orders",partition="0"}', values: '1x130'}
      - {series: 'chronik_partition_replicas{job="chronik",instance="node1:9092",topic="orders",partition="0"}', values: '3x130'}
      - {series: 'chronik_partition_damaged{job="chronik",instance="node1:9092",topic="orders",partition="0"}', values: '0x130'}
      - {series: 'chronik_partition_high_watermark{job="chronik",instance="node1:9092",topic="orders",partition="0"}', values: '0+600x130'}
      - {series: 'chronik_partitions_without_leader{job="chronik",instance="node1:9092"}', values: '0x130'}
      - {series: 'chronik_partitions_refusing_writes{job="chronik",instance="node1:9092"}', values: '0x130'}
      - {series: 'chronik_partitions_under_replicated{job="chronik",instance="node1:9092"}', values: '0x130'}
      - {series: 'chronik_disk_full{job="chronik",instance="node1:9092"}', values: '0x130'}
      - {series: 'chronik_wal_refusing{job="chronik",instance="node1:9092",shard="0"}', values: '0x130'}
      - {series: 'chronik_disk_size_bytes{job="chronik",instance="node1:9092"}', values: '1000x130'}
      - {series: 'chronik_disk_available_bytes{job="chronik",instance="node1:9092"}', values: '500-0.1x130'}
      - {series: 'chronik_wal_in_flight_seconds{job="chronik",instance="node1:9092",shard="0"}', values: '0 0.001 0.2 0x127'}
      - {series: 'chronik_wal_write_seconds_bucket{job="chronik",instance="node1:9092",shard="0",le="0.001"}', values: '0+1000x130'}
      - {series: 'chronik_wal_write_seconds_bucket{job="chronik",instance="node1:9092",shard="0",le="+Inf"}', values: '0+1001x130'}
      - {series: 'chronik_request_seconds_bucket{job="chronik",instance="node1:9092",api="Produce",le="0.005"}', values: '0+1000x130'}
      - {series: 'chronik_request_seconds_bucket{job="chronik",instance="node1:9092",api="Produce",le="+Inf"}', values: '0+1001x130'}
      - {series: 'chronik_shard_cpu_seconds_total{job="chronik",instance="node1:9092",shard="0"}', values: '0+30x130'}
      - {series: 'chronik_request_errors_total{job="chronik",instance="node1:9092",api="Produce",error="UNKNOWN_SERVER_ERROR"}', values: '0x130'}
      - {series: 'chronik_request_errors_total{job="chronik",instance="node1:9092",api="Produce",error="NOT_LEADER_OR_FOLLOWER"}', values: '0+1x130'}
      - {series: 'chronik_connections_over_limit_total{job="chronik",instance="node1:9092",limit="max_connections"}', values: '0x130'}
      - {series: 'chronik_partition_transaction_age_seconds{job="chronik",instance="node1:9092",topic="orders",partition="0"}', values: '5x130'}
      - {series: 'chronik_health_problems{job="chronik",instance="node1:9092",kind="certificate_expiring",severity="warning",node=""}', values: '0x130'}
      - {series: 'chronik_health_problems{job="chronik",instance="node1:9092",kind="revocation_list_due",severity="warning",node=""}', values: '0x130'}
      - {series: 'chronik_oauth_keys{job="chronik",instance="node1:9092"}', values: '2x130'}
      - {series: 'chronik_audit_log_failing{job="chronik",instance="node1:9092"}', values: '0x130'}
      - {series: 'chronik_audit_events_dropped_total{job="chronik",instance="node1:9092",event="change"}', values: '7x130'}
      - {series: 'chronik_kept{job="chronik",instance="node1:9092",limit="producers_max"}', values: '700x130'}
      - {series: 'chronik_kept_max{job="chronik",instance="node1:9092",limit="producers_max"}', values: '1000x130'}
      - {series: 'chronik_kept{job="chronik",instance="node1:9092",limit="transactions_max_bytes"}', values: '900x130'}
      - {series: 'chronik_kept_max{job="chronik",instance="node1:9092",limit="transactions_max_bytes"}', values: '1000x130'}
      - {series: 'chronik_transactional_ids_expired_young_total{job="chronik",instance="node1:9092"}', values: '0x130'}
      - {series: 'chronik_consumer_lag_omitted_series{job="chronik",instance="node1:9092"}', values: '0x130'}
      - {series: 'chronik_backup_age_seconds{job="chronik",instance="node1:9092"}', values: '3x130'}
      - {series: 'chronik_backup_point{job="chronik",instance="node1:9092"}', values: '1+12x130'}
      - {series: 'chronik_bucket_requests_total{job="chronik",instance="node1:9092",shard="0",operation="create"}', values: '0+600x130'}
      - {series: 'chronik_bucket_errors_total{job="chronik",instance="node1:9092",shard="0",operation="create"}', values: '0+1x130'}
      - {series: 'up{job="chronik",instance="node2:9092"}', values: '1x130'}
      - {series: 'cluster_quorum_size{job="chronik",instance="node2:9092"}', values: '3x130'}
      - {series: 'cluster_size{job="chronik",instance="node2:9092"}', values: '3x130'}
      - {series: 'process_start_time_seconds{job="chronik",instance="node2:9092"}', values: '1000x130'}
      - {series: 'chronik_raft_handshakes_refused_total{job="chronik",instance="node2:9092",shard="0",reason="cluster"}', values: '0x130'}
      - {series: 'chronik_build_info{job="chronik",instance="node2:9092",version="0.1.0"}', values: '1x130'}
      - {series: 'raft_leader{job="chronik",instance="node2:9092",topic="__meta",partition="0"}', values: '1x130'}
      - {series: 'raft_leader{job="chronik",instance="node2:9092",topic="orders",partition="0"}', values: '0x130'}
      - {series: 'raft_term{job="chronik",instance="node2:9092",topic="orders",partition="0"}', values: '1x60 2x69'}
      - {series: 'partition_isr_size{job="chronik",instance="node2:9092",topic="orders",partition="0"}', values: '3x130'}
      - {series: 'partition_has_min_isr{job="chronik",instance="node2:9092",topic="orders",partition="0"}', values: '1x130'}
      - {series: 'chronik_partition_replicas{job="chronik",instance="node2:9092",topic="orders",partition="0"}', values: '3x130'}
      - {series: 'chronik_partition_damaged{job="chronik",instance="node2:9092",topic="orders",partition="0"}', values: '0x130'}
      - {series: 'chronik_partition_high_watermark{job="chronik",instance="node2:9092",topic="orders",partition="0"}', values: '0+600x130'}
      - {series: 'chronik_disk_full{job="chronik",instance="node2:9092"}', values: '0x130'}
      - {series: 'chronik_wal_refusing{job="chronik",instance="node2:9092",shard="0"}', values: '0x130'}
      - {series: 'chronik_disk_size_bytes{job="chronik",instance="node2:9092"}', values: '1000x130'}
      - {series: 'chronik_disk_available_bytes{job="chronik",instance="node2:9092"}', values: '500-0.1x130'}
      - {series: 'chronik_wal_in_flight_seconds{job="chronik",instance="node2:9092",shard="0"}', values: '0 0.001 0.2 0x127'}
      - {series: 'chronik_wal_write_seconds_bucket{job="chronik",instance="node2:9092",shard="0",le="0.001"}', values: '0+1000x130'}
      - {series: 'chronik_wal_write_seconds_bucket{job="chronik",instance="node2:9092",shard="0",le="+Inf"}', values: '0+1001x130'}
      - {series: 'chronik_request_seconds_bucket{job="chronik",instance="node2:9092",api="Produce",le="0.005"}', values: '0+1000x130'}
      - {series: 'chronik_request_seconds_bucket{job="chronik",instance="node2:9092",api="Produce",le="+Inf"}', values: '0+1001x130'}
      - {series: 'chronik_shard_cpu_seconds_total{job="chronik",instance="node2:9092",shard="0"}', values: '0+30x130'}
      - {series: 'chronik_request_errors_total{job="chronik",instance="node2:9092",api="Produce",error="UNKNOWN_SERVER_ERROR"}', values: '0x130'}
      - {series: 'chronik_request_errors_total{job="chronik",instance="node2:9092",api="Produce",error="NOT_LEADER_OR_FOLLOWER"}', values: '0+1x130'}
      - {series: 'chronik_connections_over_limit_total{job="chronik",instance="node2:9092",limit="max_connections"}', values: '0x130'}
      - {series: 'chronik_consumer_lag_omitted_series{job="chronik",instance="node2:9092"}', values: '0x130'}
      - {series: 'up{job="chronik",instance="node3:9092"}', values: '1x130'}
      - {series: 'cluster_quorum_size{job="chronik",instance="node3:9092"}', values: '3x130'}
      - {series: 'cluster_size{job="chronik",instance="node3:9092"}', values: '3x130'}
      - {series: 'process_start_time_seconds{job="chronik",instance="node3:9092"}', values: '1000x130'}
      - {series: 'chronik_raft_handshakes_refused_total{job="chronik",instance="node3:9092",shard="0",reason="cluster"}', values: '0x130'}
      - {series: 'chronik_build_info{job="chronik",instance="node3:9092",version="0.1.0"}', values: '1x130'}
      - {series: 'raft_leader{job="chronik",instance="node3:9092",topic="__meta",partition="0"}', values: '0x130'}
      - {series: 'raft_leader{job="chronik",instance="node3:9092",topic="orders",partition="0"}', values: '0x130'}
      - {series: 'raft_term{job="chronik",instance="node3:9092",topic="orders",partition="0"}', values: '1x60 2x69'}
      - {series: 'partition_isr_size{job="chronik",instance="node3:9092",topic="orders",partition="0"}', values: '3x130'}
      - {series: 'partition_has_min_isr{job="chronik",instance="node3:9092",topic="orders",partition="0"}', values: '1x130'}
      - {series: 'chronik_partition_replicas{job="chronik",instance="node3:9092",topic="orders",partition="0"}', values: '3x130'}
      - {series: 'chronik_partition_damaged{job="chronik",instance="node3:9092",topic="orders",partition="0"}', values: '0x130'}
      - {series: 'chronik_partition_high_watermark{job="chronik",instance="node3:9092",topic="orders",partition="0"}', values: '0+600x130'}
      - {series: 'chronik_disk_full{job="chronik",instance="node3:9092"}', values: '0x130'}
      - {series: 'chronik_wal_refusing{job="chronik",instance="node3:9092",shard="0"}', values: '0x130'}
      - {series: 'chronik_disk_size_bytes{job="chronik",instance="node3:9092"}', values: '1000x130'}
      - {series: 'chronik_disk_available_bytes{job="chronik",instance="node3:9092"}', values: '500-0.1x130'}
      - {series: 'chronik_wal_in_flight_seconds{job="chronik",instance="node3:9092",shard="0"}', values: '0 0.001 0.2 0x127'}
      - {series: 'chronik_wal_write_seconds_bucket{job="chronik",instance="node3:9092",shard="0",le="0.001"}', values: '0+1000x130'}
      - {series: 'chronik_wal_write_seconds_bucket{job="chronik",instance="node3:9092",shard="0",le="+Inf"}', values: '0+1001x130'}
      - {series: 'chronik_request_seconds_bucket{job="chronik",instance="node3:9092",api="Produce",le="0.005"}', values: '0+1000x130'}
      - {series: 'chronik_request_seconds_bucket{job="chronik",instance="node3:9092",api="Produce",le="+Inf"}', values: '0+1001x130'}
      - {series: 'chronik_shard_cpu_seconds_total{job="chronik",instance="node3:9092",shard="0"}', values: '0+30x130'}
      - {series: 'chronik_request_errors_total{job="chronik",instance="node3:9092",api="Produce",error="UNKNOWN_SERVER_ERROR"}', values: '0x130'}
      - {series: 'chronik_request_errors_total{job="chronik",instance="node3:9092",api="Produce",error="NOT_LEADER_OR_FOLLOWER"}', values: '0+1x130'}
      - {series: 'chronik_connections_over_limit_total{job="chronik",instance="node3:9092",limit="max_connections"}', values: '0x130'}
      - {series: 'chronik_consumer_lag_omitted_series{job="chronik",instance="node3:9092"}', values: '0x130'}
      - {series: 'chronik_consumer_committed_offset{job="chronik",instance="node3:9092",group="billing",topic="orders",partition="0"}', values: '0 0+600x129'}
    alert_rule_test:
      - {eval_time: 2h, alertname: ChronikNotMonitored, exp_alerts: []}
      - {eval_time: 2h, alertname: ChronikNodeDown, exp_alerts: []}
      - {eval_time: 2h, alertname: ChronikNodeUnreachable, exp_alerts: []}
      - {eval_time: 2h, alertname: ChronikNoMajority, exp_alerts: []}
      - {eval_time: 2h, alertname: ChronikSeveralControllers, exp_alerts: []}
      - {eval_time: 2h, alertname: ChronikCriticalProblem, exp_alerts: []}
      - {eval_time: 2h, alertname: ChronikNodeNotMonitored, exp_alerts: []}
      - {eval_time: 2h, alertname: ChronikNodeRestarts, exp_alerts: []}
      - {eval_time: 2h, alertname: ChronikNodeRefused, exp_alerts: []}
      - {eval_time: 2h, alertname: ChronikSeveralVersions, exp_alerts: []}
      - {eval_time: 2h, alertname: ChronikPartitionsWithoutLeader, exp_alerts: []}
      - {eval_time: 2h, alertname: ChronikPartitionsRefuseWrites, exp_alerts: []}
      - {eval_time: 2h, alertname: ChronikPartitionsUnderReplicated, exp_alerts: []}
      - {eval_time: 2h, alertname: ChronikPartitionDamaged, exp_alerts: []}
      - {eval_time: 2h, alertname: ChronikReplicaCorrupt, exp_alerts: []}
      - {eval_time: 2h, alertname: ChronikCompactionBlocked, exp_alerts: []}
      - {eval_time: 2h, alertname: ChronikLeadersUnstable, exp_alerts: []}
      - {eval_time: 2h, alertname: ChronikDiskFull, exp_alerts: []}
      - {eval_time: 2h, alertname: ChronikDataDirectoryOffline, exp_alerts: []}
      - {eval_time: 2h, alertname: ChronikProducersSlowed, exp_alerts: []}
      - {eval_time: 2h, alertname: ChronikDiskFillsUp, exp_alerts: []}
      - {eval_time: 2h, alertname: ChronikDiskHangs, exp_alerts: []}
      - {eval_time: 2h, alertname: ChronikDiskSlow, exp_alerts: []}
      - {eval_time: 2h, alertname: ChronikProduceSlow, exp_alerts: []}
      - {eval_time: 2h, alertname: ChronikProcessorBusy, exp_alerts: []}
      - {eval_time: 2h, alertname: ChronikServerErrors, exp_alerts: []}
      - {eval_time: 2h, alertname: ChronikConnectionsRefused, exp_alerts: []}
      - {eval_time: 2h, alertname: ChronikTransactionHangs, exp_alerts: []}
      - {eval_time: 2h, alertname: ChronikCertificateExpiring, exp_alerts: []}
      - {eval_time: 2h, alertname: ChronikRevocationListDue, exp_alerts: []}
      - {eval_time: 2h, alertname: ChronikNoOauthKeys, exp_alerts: []}
      - {eval_time: 2h, alertname: ChronikAuditLogFails, exp_alerts: []}
      - {eval_time: 2h, alertname: ChronikLogLinesDropped, exp_alerts: []}
      - {eval_time: 2h, alertname: ChronikAuditEventsDropped, exp_alerts: []}
      - {eval_time: 2h, alertname: ChronikLimitNear, exp_alerts: []}
      - {eval_time: 2h, alertname: ChronikTransactionalIdsExpireYoung, exp_alerts: []}
      - {eval_time: 2h, alertname: ChronikConsumerBehind, exp_alerts: []}
      - {eval_time: 2h, alertname: ChronikConsumerLagsInTime, exp_alerts: []}
      - {eval_time: 2h, alertname: ChronikConsumerLagUnknown, exp_alerts: []}
      - {eval_time: 2h, alertname: ChronikConsumersNotMonitored, exp_alerts: []}
      - {eval_time: 2h, alertname: ChronikLinkNeedsAttention, exp_alerts: []}
      - {eval_time: 2h, alertname: ChronikDeadLettersIncomplete, exp_alerts: []}
      - {eval_time: 2h, alertname: ChronikDeadLettersWaiting, exp_alerts: []}
      - {eval_time: 2h, alertname: ChronikShareKeyStuck, exp_alerts: []}
      - {eval_time: 2h, alertname: ChronikShareRecordsSkipped, exp_alerts: []}
      - {eval_time: 2h, alertname: ChronikSchemaViolations, exp_alerts: []}
      - {eval_time: 2h, alertname: ChronikBatchesRejected, exp_alerts: []}
      - {eval_time: 2h, alertname: ChronikProducerFails, exp_alerts: []}
      - {eval_time: 2h, alertname: ChronikProducerRetries, exp_alerts: []}
      - {eval_time: 2h, alertname: ChronikProducerBufferFull, exp_alerts: []}
      - {eval_time: 2h, alertname: ChronikConsumerPollsLate, exp_alerts: []}
      - {eval_time: 2h, alertname: ChronikLinkLags, exp_alerts: []}
      - {eval_time: 2h, alertname: ChronikLinkPaused, exp_alerts: []}
      - {eval_time: 2h, alertname: ChronikBackupIsOld, exp_alerts: []}
      - {eval_time: 2h, alertname: ChronikBucketRequestsFail, exp_alerts: []}

  - name: nothing is scraped
    interval: 1m
    input_series:
      - {series: 'up{job="other"}', values: '1x20'}
    alert_rule_test:
      - {eval_time: 4m, alertname: ChronikNotMonitored, exp_alerts: []}
      - eval_time: 6m
        alertname: ChronikNotMonitored
        exp_alerts:
          - exp_labels: {severity: warning}
            exp_annotations:
              summary: 'Prometheus scrapes no Chronik broker.'
              action: 'Check the scrape configuration. The names of its jobs must begin with "chronik".'

  - name: service discovery drops all nodes of one of two clusters
    interval: 1m
    input_series:
      - {series: 'up{job="chronik",instance="node1:9092"}', values: '1x120'}
      - {series: 'up{job="chronik-test",instance="test1:9092"}', values: '1x5 stale'}
    alert_rule_test:
      - {eval_time: 6m, alertname: ChronikNoMajority, exp_alerts: []}
      - eval_time: 8m
        alertname: ChronikNoMajority
        exp_alerts:
          - exp_labels: {job: chronik-test, severity: critical}
            exp_annotations:
              summary: 'chronik-test refuses all writes: the nodes that are up (0) are no majority.'
              action: 'Start the missing nodes, or restore the network between them. Do not delete any data directory.'
      - {eval_time: 2h, alertname: ChronikNoMajority, exp_alerts: []}
      - eval_time: 2h
        alertname: ChronikNotMonitored
        exp_alerts:
          - exp_labels: {job: chronik-test, severity: warning}
            exp_annotations:
              summary: 'Prometheus scrapes no Chronik broker of chronik-test.'
              action: 'Check the scrape configuration. The names of its jobs must begin with "chronik".'

  - name: another program exports metrics with the same names
    interval: 1m
    input_series:
      - {series: 'cluster_size{job="other",instance="a"}', values: '3x40'}
      - {series: 'cluster_quorum_size{job="other",instance="a"}', values: '1x40'}
      - {series: 'raft_leader{job="other",instance="a",topic="__meta"}', values: '1x40'}
      - {series: 'raft_leader{job="other",instance="b",topic="__meta"}', values: '1x40'}
      - {series: 'raft_term{job="other",instance="a"}', values: '1+1x40'}
    alert_rule_test:
      - {eval_time: 40m, alertname: ChronikNoMajority, exp_alerts: []}
      - {eval_time: 40m, alertname: ChronikNodeUnreachable, exp_alerts: []}
      - {eval_time: 40m, alertname: ChronikSeveralControllers, exp_alerts: []}
      - {eval_time: 40m, alertname: ChronikLeadersUnstable, exp_alerts: []}

  - name: a node misses a peer, which only in the second cluster is known to be down
    interval: 1m
    input_series:
      - {series: 'up{job="chronik",instance="node1:9092"}', values: '1x25'}
      - {series: 'cluster_size{job="chronik",instance="node1:9092"}', values: '3x25'}
      - {series: 'cluster_quorum_size{job="chronik",instance="node1:9092"}', values: '3x5 2x20'}
      - {series: 'up{job="chronik-test",instance="test2:9092"}', values: '0x25'}
      - {series: 'cluster_size{job="chronik-test",instance="test1:9092"}', values: '3x25'}
      - {series: 'cluster_quorum_size{job="chronik-test",instance="test1:9092"}', values: '2x25'}
    alert_rule_test:
      - {eval_time: 7m, alertname: ChronikNodeUnreachable, exp_alerts: []}
      - eval_time: 9m
        alertname: ChronikNodeUnreachable
        exp_alerts:
          - exp_labels: {job: chronik, severity: warning}
            exp_annotations:
              summary: 'A node of chronik cannot reach 1 of its peers.'
              action: 'Run "chronik-server cluster status", which names them. Start them, or restore the network between the nodes.'

  - name: one of three nodes is down
    interval: 1m
    input_series:
      - {series: 'up{job="chronik",instance="node1:9092"}', values: '1x5 0x20'}
      - {series: 'up{job="chronik",instance="node2:9092"}', values: '1x25'}
      - {series: 'up{job="chronik",instance="node3:9092"}', values: '1x25'}
    alert_rule_test:
      - {eval_time: 7m, alertname: ChronikNodeDown, exp_alerts: []}
      - eval_time: 9m
        alertname: ChronikNodeDown
        exp_alerts:
          - exp_labels: {job: chronik, instance: node1:9092, severity: warning}
            exp_annotations:
              summary: 'node1:9092 does not respond.'
              action: 'Start the broker again. Its log says why it ended. Until it is back, one more failure may stop writes.'

  - name: two of three nodes are down
    interval: 1m
    input_series:
      - {series: 'up{job="chronik",instance="node1:9092"}', values: '1x5 0x20'}
      - {series: 'up{job="chronik",instance="node2:9092"}', values: '1x5 0x20'}
      - {series: 'up{job="chronik",instance="node3:9092"}', values: '1x25'}
    alert_rule_test:
      - {eval_time: 6m, alertname: ChronikNoMajority, exp_alerts: []}
      - eval_time: 8m
        alertname: ChronikNoMajority
        exp_alerts:
          - exp_labels: {job: chronik, severity: critical}
            exp_annotations:
              summary: 'chronik refuses all writes: the nodes that are up (1) are no majority.'
              action: 'Start the missing nodes, or restore the network between them. Do not delete any data directory.'

  - name: the network between the nodes is cut
    interval: 1m
    input_series:
      - {series: 'up{job="chronik",instance="node1:9092"}', values: '1x25'}
      - {series: 'cluster_size{job="chronik",instance="node1:9092"}', values: '3x25'}
      - {series: 'cluster_quorum_size{job="chronik",instance="node1:9092"}', values: '3x5 1x20'}
      - {series: 'up{job="chronik",instance="node2:9092"}', values: '1x25'}
      - {series: 'cluster_size{job="chronik",instance="node2:9092"}', values: '3x25'}
      - {series: 'cluster_quorum_size{job="chronik",instance="node2:9092"}', values: '3x5 1x20'}
      - {series: 'up{job="chronik",instance="node3:9092"}', values: '1x25'}
      - {series: 'cluster_size{job="chronik",instance="node3:9092"}', values: '3x25'}
      - {series: 'cluster_quorum_size{job="chronik",instance="node3:9092"}', values: '3x5 1x20'}
    alert_rule_test:
      - {eval_time: 6m, alertname: ChronikNoMajority, exp_alerts: []}
      - eval_time: 8m
        alertname: ChronikNoMajority
        exp_alerts:
          - exp_labels: {job: chronik, severity: critical}
            exp_annotations:
              summary: 'chronik refuses all writes: the nodes that are up (1) are no majority.'
              action: 'Start the missing nodes, or restore the network between them. Do not delete any data directory.'

  - name: most voters of a large cluster are down
    interval: 1m
    input_series:
      - {series: 'cluster_size{job="chronik",instance="node1:9092"}', values: '9x25'}
      - {series: 'cluster_quorum_size{job="chronik",instance="node1:9092"}', values: '7x5 6x20'}
      - {series: 'chronik_voters{job="chronik",instance="node1:9092"}', values: '5x25'}
      - {series: 'chronik_voters_reachable{job="chronik",instance="node1:9092"}', values: '3x5 2x20'}
    alert_rule_test:
      - {eval_time: 6m, alertname: ChronikNoMajority, exp_alerts: []}
      - eval_time: 8m
        alertname: ChronikNoMajority
        exp_alerts:
          - exp_labels: {job: chronik, severity: critical}
            exp_annotations:
              summary: 'chronik refuses all writes: the nodes that are up (2) are no majority.'
              action: 'Start the missing nodes, or restore the network between them. Do not delete any data directory.'

  - name: two nodes lead the metadata
    interval: 1m
    input_series:
      - {series: 'raft_leader{job="chronik",instance="node1:9092",topic="__meta",partition="0"}', values: '1x20'}
      - {series: 'raft_leader{job="chronik",instance="node2:9092",topic="__meta",partition="0"}', values: '0x5 1x15'}
    alert_rule_test:
      - {eval_time: 6m, alertname: ChronikSeveralControllers, exp_alerts: []}
      - eval_time: 8m
        alertname: ChronikSeveralControllers
        exp_alerts:
          - exp_labels: {job: chronik, severity: critical}
            exp_annotations:
              summary: '2 nodes of chronik lead the metadata: there are several clusters.'
              action: 'Compare the cluster ids that "chronik-server cluster status" shows for each node. If they differ, find out which cluster has the records that you need before you stop a node of the other one.'

  - name: a new node is missing in the scrape configuration
    interval: 1m
    input_series:
      - {series: 'up{job="chronik",instance="node1:9092"}', values: '1x60'}
      - {series: 'cluster_size{job="chronik",instance="node1:9092"}', values: '3x10 4x50'}
      - {series: 'up{job="chronik",instance="node2:9092"}', values: '1x60'}
      - {series: 'cluster_size{job="chronik",instance="node2:9092"}', values: '3x10 4x50'}
      - {series: 'up{job="chronik",instance="node3:9092"}', values: '1x60'}
      - {series: 'cluster_size{job="chronik",instance="node3:9092"}', values: '3x10 4x50'}
    alert_rule_test:
      - {eval_time: 20m, alertname: ChronikNodeNotMonitored, exp_alerts: []}
      - eval_time: 30m
        alertname: ChronikNodeNotMonitored
        exp_alerts:
          - exp_labels: {job: chronik, severity: warning}
            exp_annotations:
              summary: 'Prometheus scrapes only 3 nodes of chronik, which has more.'
              action: 'Add the missing nodes to the scrape configuration.'

  - name: a broker ends again and again
    interval: 1m
    input_series:
      - {series: 'process_start_time_seconds{job="chronik",instance="node1:9092"}', values: '100x10 700x10 1300x10 1900x10'}
    alert_rule_test:
      - {eval_time: 25m, alertname: ChronikNodeRestarts, exp_alerts: []}
      - eval_time: 35m
        alertname: ChronikNodeRestarts
        exp_alerts:
          - exp_labels: {job: chronik, instance: node1:9092, severity: warning}
            exp_annotations:
              summary: 'node1:9092 has started 3 times within an hour.'
              action: 'Read why it ended in its log, then run "chronik-server doctor" on that machine.'

  - name: a node of another cluster calls
    interval: 1m
    input_series:
      - {series: 'chronik_raft_handshakes_refused_total{job="chronik",instance="node1:9092",shard="0",reason="cluster"}', values: '0x10 0+1x40'}
    alert_rule_test:
      - {eval_time: 15m, alertname: ChronikNodeRefused, exp_alerts: []}
      - eval_time: 25m
        alertname: ChronikNodeRefused
        exp_alerts:
          - exp_labels: {job: chronik, instance: node1:9092, reason: cluster, severity: warning}
            exp_annotations:
              summary: 'node1:9092 refuses another node, or is refused (reason: cluster).'
              action: 'The log of node1:9092 names the other node, and says what to change.'

  - name: an upgrade was not completed
    interval: 1m
    input_series:
      - {series: 'chronik_build_info{job="chronik",instance="node1:9092",version="0.1.0"}', values: '1x520'}
      - {series: 'chronik_build_info{job="chronik",instance="node2:9092",version="0.2.0"}', values: '_x100 1x420'}
    alert_rule_test:
      - {eval_time: 7h, alertname: ChronikSeveralVersions, exp_alerts: []}
      - eval_time: 8h
        alertname: ChronikSeveralVersions
        exp_alerts:
          - exp_labels: {job: chronik, severity: warning}
            exp_annotations:
              summary: 'chronik has run 2 versions for six hours.'
              action: 'Complete the upgrade of all nodes.'

  - name: a partition has no leader
    interval: 1m
    input_series:
      - {series: 'chronik_partitions_without_leader{job="chronik",instance="node1:9092"}', values: '0x5 1x20'}
      - {series: 'chronik_partitions_without_leader{job="chronik",instance="node2:9092"}', values: '7x25'}
    alert_rule_test:
      - {eval_time: 6m, alertname: ChronikPartitionsWithoutLeader, exp_alerts: []}
      - eval_time: 8m
        alertname: ChronikPartitionsWithoutLeader
        exp_alerts:
          - exp_labels: {job: chronik, severity: critical}
            exp_annotations:
              summary: '1 partitions of chronik have no leader: they can be neither written nor read.'
              action: 'Start the nodes that have their replicas ("chronik-server topic describe" names them).'

  - name: a partition has a leader and too few replicas
    interval: 1m
    input_series:
      - {series: 'chronik_partitions_refusing_writes{job="chronik",instance="node1:9092"}', values: '0x5 1x20'}
      - {series: 'chronik_partitions_refusing_writes{job="chronik",instance="node2:9092"}', values: '0x25'}
    alert_rule_test:
      - {eval_time: 6m, alertname: ChronikPartitionsRefuseWrites, exp_alerts: []}
      - eval_time: 8m
        alertname: ChronikPartitionsRefuseWrites
        exp_alerts:
          - exp_labels: {job: chronik, severity: critical}
            exp_annotations:
              summary: '1 partitions of chronik refuse writes.'
              action: 'Run "chronik-server cluster status", which names the cause. Usually a node is down, or its disk is full.'

  - name: a follower lags
    interval: 1m
    input_series:
      - {series: 'chronik_partitions_under_replicated{job="chronik",instance="node1:9092"}', values: '0x5 1x35'}
    alert_rule_test:
      - {eval_time: 19m, alertname: ChronikPartitionsUnderReplicated, exp_alerts: []}
      - eval_time: 22m
        alertname: ChronikPartitionsUnderReplicated
        exp_alerts:
          - exp_labels: {job: chronik, severity: warning}
            exp_annotations:
              summary: '1 partitions of chronik have had too few replicas in sync for 15 minutes.'
              action: 'If a node is down, start or replace it. If all run, look for a slow disk or network on the node that lags.'

  - name: a node reports a critical problem that has no alert of its own
    interval: 1m
    input_series:
      - {series: 'chronik_health_problems{job="chronik",instance="node2:9092",kind="reads_fail",severity="critical",node="2"}', values: '0x5 1x20'}
      - {series: 'chronik_health_problems{job="chronik",instance="node2:9092",kind="disk_full",severity="critical",node="2"}', values: '1x25'}
      - {series: 'chronik_health_problems{job="chronik",instance="node2:9092",kind="backup",severity="warning",node="2"}', values: '1x25'}
    alert_rule_test:
      - {eval_time: 6m, alertname: ChronikCriticalProblem, exp_alerts: []}
      - eval_time: 8m
        alertname: ChronikCriticalProblem
        exp_alerts:
          - exp_labels: {job: chronik, kind: reads_fail, node: '2', severity: critical}
            exp_annotations:
              summary: 'chronik has the problem reads_fail on node 2.'
              action: 'Run "chronik-server cluster status", which describes the problem and its remedy.'

  - name: a partition is damaged
    interval: 1m
    input_series:
      - {series: 'chronik_partition_damaged{job="chronik",instance="node1:9092",topic="orders",partition="0"}', values: '0x5 1x20'}
    alert_rule_test:
      - {eval_time: 4m, alertname: ChronikPartitionDamaged, exp_alerts: []}
      - eval_time: 7m
        alertname: ChronikPartitionDamaged
        exp_alerts:
          - exp_labels: {job: chronik, instance: node1:9092, topic: orders, partition: '0', severity: critical}
            exp_annotations:
              summary: 'node1:9092 cannot read all records of partition 0 of orders.'
              action: 'Check the disk. The log of node1:9092 says what is damaged, and how to repair it.'

  - name: a corrupt replica is re-replicated
    interval: 1m
    input_series:
      - {series: 'chronik_replicas_refilled_total{job="chronik",instance="node1:9092",shard="0"}', values: '0x5 1x80'}
    alert_rule_test:
      - {eval_time: 4m, alertname: ChronikReplicaCorrupt, exp_alerts: []}
      - eval_time: 7m
        alertname: ChronikReplicaCorrupt
        exp_alerts:
          - exp_labels: {job: chronik, instance: node1:9092, severity: warning}
            exp_annotations:
              summary: 'node1:9092 has found a corrupt replica, and copies it again from the other nodes.'
              action: 'Check the disk. The log of node1:9092 names the partition and the damage.'
      - {eval_time: 70m, alertname: ChronikReplicaCorrupt, exp_alerts: []}

  - name: compaction waits for a node that is down
    interval: 1m
    input_series:
      - {series: 'chronik_compaction_failed_partitions{job="chronik",instance="node1:9092",shard="1"}', values: '0x80'}
      - {series: 'chronik_compaction_waiting_partitions{job="chronik",instance="node1:9092",shard="1"}', values: '0x5 2x75'}
    alert_rule_test:
      - {eval_time: 50m, alertname: ChronikCompactionBlocked, exp_alerts: []}
      - eval_time: 70m
        alertname: ChronikCompactionBlocked
        exp_alerts:
          - exp_labels: {job: chronik, instance: node1:9092, severity: warning}
            exp_annotations:
              summary: 'node1:9092 cannot compact 2 partition(s), so they grow.'
              action: 'The log of node1:9092 names the error, or the node for which it waits.'

  - name: leaders are elected all the time
    interval: 1m
    input_series:
      - {series: 'raft_term{job="chronik",instance="node1:9092",topic="orders",partition="0"}', values: '5x30 5+1x30'}
    alert_rule_test:
      - {eval_time: 40m, alertname: ChronikLeadersUnstable, exp_alerts: []}
      - eval_time: 50m
        alertname: ChronikLeadersUnstable
        exp_alerts:
          - exp_labels: {job: chronik, severity: warning}
            exp_annotations:
              summary: '1 partitions of chronik have elected leaders more than ten times within 30 minutes.'
              action: 'Look for an overloaded machine, a slow disk or a network that loses packets.'

  - name: a disk is full
    interval: 1m
    input_series:
      - {series: 'chronik_disk_full{job="chronik",instance="node1:9092"}', values: '0x5 1x20'}
    alert_rule_test:
      - {eval_time: 6m, alertname: ChronikDiskFull, exp_alerts: []}
      - eval_time: 8m
        alertname: ChronikDiskFull
        exp_alerts:
          - exp_labels: {job: chronik, instance: node1:9092, severity: critical}
            exp_annotations:
              summary: 'node1:9092 refuses records because its disk is full.'
              action: 'Enlarge the disk, move other files off it, or reassign partitions. Failing that, shorten the retention of large topics.'

  - name: compaction cannot keep up
    interval: 1m
    input_series:
      - {series: 'chronik_health_problems{job="chronik",instance="node1:9092",kind="producers_slowed",severity="warning",node="1"}', values: '0x5 1x20'}
    alert_rule_test:
      - {eval_time: 9m, alertname: ChronikProducersSlowed, exp_alerts: []}
      - eval_time: 13m
        alertname: ChronikProducersSlowed
        exp_alerts:
          - exp_labels: {job: chronik, node: '1', severity: warning}
            exp_annotations:
              summary: 'Node 1 of chronik throttles producers, because compaction cannot keep up.'
              action: 'Raise or remove log.cleaner.io.max.bytes.per.second, use a larger or faster disk, or reassign compacted partitions.'

  - name: a data directory is offline
    interval: 1m
    input_series:
      - {series: 'chronik_health_problems{job="chronik",instance="node1:9092",kind="directory_offline",severity="warning",node="1"}', values: '0x5 1x20'}
    alert_rule_test:
      - {eval_time: 6m, alertname: ChronikDataDirectoryOffline, exp_alerts: []}
      - eval_time: 8m
        alertname: ChronikDataDirectoryOffline
        exp_alerts:
          - exp_labels: {job: chronik, node: '1', severity: warning}
            exp_annotations:
              summary: 'Node 1 of chronik runs without one of its disks.'
              action: 'Run "chronik-server cluster status", which names the directory. Repair or replace its disk, and restart the node.'

  - name: the log has no room
    interval: 1m
    input_series:
      - {series: 'chronik_wal_refusing{job="chronik",instance="node1:9092",shard="0"}', values: '0x25'}
      - {series: 'chronik_wal_refusing{job="chronik",instance="node1:9092",shard="1"}', values: '0x5 1x20'}
    alert_rule_test:
      - {eval_time: 6m, alertname: ChronikDiskFull, exp_alerts: []}
      - eval_time: 8m
        alertname: ChronikDiskFull
        exp_alerts:
          - exp_labels: {job: chronik, instance: node1:9092, severity: critical}
            exp_annotations:
              summary: 'node1:9092 refuses records because its disk is full.'
              action: 'Enlarge the disk, move other files off it, or reassign partitions. Failing that, shorten the retention of large topics.'

  - name: a disk will be full within hours
    interval: 1m
    input_series:
      - {series: 'chronik_disk_size_bytes{job="chronik",instance="node1:9092"}', values: '1048576x700'}
      - {series: 'chronik_disk_available_bytes{job="chronik",instance="node1:9092"}', values: '655360-1024x490'}
    alert_rule_test:
      - {eval_time: 5h, alertname: ChronikDiskFillsUp, exp_alerts: []}
      - eval_time: 8h
        alertname: ChronikDiskFillsUp
        exp_alerts:
          - exp_labels: {job: chronik, instance: node1:9092, severity: warning}
            exp_annotations:
              summary: 'The disk of node1:9092 has 160kiB left and will soon be full.'
              action: 'Enlarge the disk, or move replicas to other nodes. Failing that, shorten the retention of large topics.'

  - name: little space is left, and stays
    interval: 1m
    input_series:
      - {series: 'chronik_disk_size_bytes{job="chronik",instance="node1:9092"}', values: '1048576x700'}
      - {series: 'chronik_disk_available_bytes{job="chronik",instance="node1:9092"}', values: '655360x100 51200x600'}
    alert_rule_test:
      - {eval_time: 2h, alertname: ChronikDiskFillsUp, exp_alerts: []}
      - eval_time: 3h
        alertname: ChronikDiskFillsUp
        exp_alerts:
          - exp_labels: {job: chronik, instance: node1:9092, severity: warning}
            exp_annotations:
              summary: 'The disk of node1:9092 has 50kiB left and will soon be full.'
              action: 'Enlarge the disk, or move replicas to other nodes. Failing that, shorten the retention of large topics.'

  - name: a disk does not answer
    interval: 1m
    input_series:
      - {series: 'chronik_wal_in_flight_seconds{job="chronik",instance="node1:9092",shard="0"}', values: '0x5 10+60x20'}
    alert_rule_test:
      - {eval_time: 5m, alertname: ChronikDiskHangs, exp_alerts: []}
      - eval_time: 8m
        alertname: ChronikDiskHangs
        exp_alerts:
          - exp_labels: {job: chronik, instance: node1:9092, severity: critical}
            exp_annotations:
              summary: 'The disk of node1:9092 has not completed a write for 2m 10s.'
              action: 'Look for errors of the disk in the kernel''s log (dmesg). If it does not recover, stop the broker, so that other nodes lead its partitions.'

  - name: a disk is slow
    interval: 1m
    input_series:
      - {series: 'chronik_wal_write_seconds_bucket{job="chronik",instance="node1:9092",shard="0",le="0.2"}', values: '0+100x10 1000+90x50'}
      - {series: 'chronik_wal_write_seconds_bucket{job="chronik",instance="node1:9092",shard="0",le="0.5"}', values: '0+100x60'}
      - {series: 'chronik_wal_write_seconds_bucket{job="chronik",instance="node1:9092",shard="0",le="+Inf"}', values: '0+100x60'}
    alert_rule_test:
      - {eval_time: 20m, alertname: ChronikDiskSlow, exp_alerts: []}
      - eval_time: 40m
        alertname: ChronikDiskSlow
        exp_alerts:
          - exp_labels: {job: chronik, instance: node1:9092, severity: warning}
            exp_annotations:
              summary: 'One in a hundred log writes of node1:9092 takes 470ms or longer.'
              action: 'Run "chronik-server doctor" on that machine, and look for other programs that use the disk.'

  - name: producers wait
    interval: 1m
    input_series:
      - {series: 'chronik_request_seconds_bucket{job="chronik",instance="node1:9092",api="Produce",le="1"}', values: '0+100x10 1000+90x50'}
      - {series: 'chronik_request_seconds_bucket{job="chronik",instance="node1:9092",api="Produce",le="2"}', values: '0+100x60'}
      - {series: 'chronik_request_seconds_bucket{job="chronik",instance="node1:9092",api="Produce",le="+Inf"}', values: '0+100x60'}
    alert_rule_test:
      - {eval_time: 20m, alertname: ChronikProduceSlow, exp_alerts: []}
      - eval_time: 40m
        alertname: ChronikProduceSlow
        exp_alerts:
          - exp_labels: {job: chronik, instance: node1:9092, api: Produce, severity: warning}
            exp_annotations:
              summary: 'One in a hundred produce requests to node1:9092 takes 1.9s or longer.'
              action: 'The dashboard "Chronik / What is slow" shows whether the disk, the processor or another node is the cause.'

  - name: a shard uses its whole core
    interval: 1m
    input_series:
      - {series: 'chronik_shard_cpu_seconds_total{job="chronik",instance="node1:9092",shard="1"}', values: '0+10x10 100+57x60'}
    alert_rule_test:
      - {eval_time: 40m, alertname: ChronikProcessorBusy, exp_alerts: []}
      - eval_time: 60m
        alertname: ChronikProcessorBusy
        exp_alerts:
          - exp_labels: {job: chronik, instance: node1:9092, shard: '1', severity: warning}
            exp_annotations:
              summary: 'Shard 1 of node1:9092 uses 95% of its processor core.'
              action: 'Have producers send larger batches, spread busy partitions over more nodes, or add nodes.'

  - name: requests fail because of the broker
    interval: 1m
    input_series:
      - {series: 'chronik_request_errors_total{job="chronik",instance="node1:9092",api="Fetch",error="KAFKA_STORAGE_ERROR"}', values: '0x10 0+1x50'}
    alert_rule_test:
      - {eval_time: 12m, alertname: ChronikServerErrors, exp_alerts: []}
      - eval_time: 20m
        alertname: ChronikServerErrors
        exp_alerts:
          - exp_labels: {job: chronik, instance: node1:9092, api: Fetch, error: KAFKA_STORAGE_ERROR, severity: warning}
            exp_annotations:
              summary: 'node1:9092 responds to Fetch requests with KAFKA_STORAGE_ERROR.'
              action: 'The log of node1:9092 has the cause.'

  - name: a client opens too many connections
    interval: 1m
    input_series:
      - {series: 'chronik_connections_over_limit_total{job="chronik",instance="node1:9092",limit="max_connections_per_ip"}', values: '0x10 0+5x50'}
    alert_rule_test:
      - {eval_time: 12m, alertname: ChronikConnectionsRefused, exp_alerts: []}
      - eval_time: 20m
        alertname: ChronikConnectionsRefused
        exp_alerts:
          - exp_labels: {job: chronik, instance: node1:9092, limit: max_connections_per_ip, severity: warning}
            exp_annotations:
              summary: 'node1:9092 refuses clients because of max_connections_per_ip.'
              action: 'Look for a client that opens connections without closing them, or raise max_connections_per_ip.'

  - name: a consumer has stopped
    interval: 1m
    input_series:
      - {series: 'chronik_partition_high_watermark{job="chronik",instance="node2:9092",topic="orders",partition="0"}', values: '0+60x100'}
      - {series: 'chronik_consumer_committed_offset{job="chronik",instance="node1:9092",group="billing",topic="orders",partition="0"}', values: '0+60x10 600x90'}
    alert_rule_test:
      - {eval_time: 35m, alertname: ChronikConsumerBehind, exp_alerts: []}
      - eval_time: 45m
        alertname: ChronikConsumerBehind
        exp_alerts:
          - exp_labels: {job: chronik, group: billing, topic: orders, severity: warning}
            exp_annotations:
              summary: 'The group billing is more than 15 minutes behind in up to 1 partitions of orders.'
              action: 'Check the group''s consumers, or start more of them. If nobody needs the group, delete it ("chronik-server group delete").'

  - name: a consumer lags in time, without series of partitions
    interval: 1m
    input_series:
      - {series: 'chronik_consumer_lag_seconds{job="chronik",instance="node1:9092",group="billing",topic="orders"}', values: '0+60x45 0x5'}
    alert_rule_test:
      - {eval_time: 30m, alertname: ChronikConsumerLagsInTime, exp_alerts: []}
      - eval_time: 40m
        alertname: ChronikConsumerLagsInTime
        exp_alerts:
          - exp_labels: {job: chronik, group: billing, topic: orders, severity: warning}
            exp_annotations:
              summary: 'The oldest record of orders that the group billing has not committed is 40m 0s old.'
              action: 'Check the group''s consumers, or start more of them. Also check that producers set current timestamps.'
      - {eval_time: 48m, alertname: ChronikConsumerLagsInTime, exp_alerts: []}

  - name: a marker in an idle partition is no lag, while another partition is busy
    interval: 1m
    input_series:
      - {series: 'chronik_partition_high_watermark{job="chronik",instance="node2:9092",topic="orders",partition="0"}', values: '2x60'}
      - {series: 'chronik_consumer_committed_offset{job="chronik",instance="node1:9092",group="billing",topic="orders",partition="0"}', values: '1x60'}
      - {series: 'chronik_consumer_lag_seconds{job="chronik",instance="node1:9092",group="billing",topic="orders"}', values: '3x60'}
    alert_rule_test:
      - {eval_time: 60m, alertname: ChronikConsumerBehind, exp_alerts: []}

  - name: a lag stays unknown
    interval: 1m
    input_series:
      - {series: 'chronik_consumer_lag_unknown_partitions{job="chronik",instance="node1:9092",group="billing",topic="orders"}', values: '2x5 0x9 2x20'}
    alert_rule_test:
      - {eval_time: 25m, alertname: ChronikConsumerLagUnknown, exp_alerts: []}
      - eval_time: 35m
        alertname: ChronikConsumerLagUnknown
        exp_alerts:
          - exp_labels: {job: chronik, group: billing, topic: orders, severity: warning}
            exp_annotations:
              summary: 'It is unknown how many seconds the group billing lags in 2 partitions of orders.'
              action: 'Check that these partitions have leaders, and that the bucket responds. If records have no timestamps or future ones, set message.timestamp.type=LogAppendTime.'

  - name: there are more groups than shown
    interval: 1m
    input_series:
      - {series: 'chronik_consumer_lag_omitted_series{job="chronik",instance="node1:9092"}', values: '0x10 7x90'}
    alert_rule_test:
      - {eval_time: 60m, alertname: ChronikConsumersNotMonitored, exp_alerts: []}
      - eval_time: 75m
        alertname: ChronikConsumersNotMonitored
        exp_alerts:
          - exp_labels: {job: chronik, instance: node1:9092, severity: warning}
            exp_annotations:
              summary: 'node1:9092 does not show the offsets of 7 partitions of consumer groups.'
              action: 'Raise consumer_lag_series_max, so that consumers that lag are noticed.'

  - name: the lag of a group whose coordinator has no replica
    interval: 1m
    input_series:
      - {series: 'chronik_partition_high_watermark{job="chronik",instance="node2:9092",topic="orders",partition="0"}', values: '100x10'}
      - {series: 'chronik_partition_high_watermark{job="chronik",instance="node3:9092",topic="orders",partition="0"}', values: '90x10'}
      - {series: 'chronik_consumer_committed_offset{job="chronik",instance="node1:9092",group="billing",topic="orders",partition="0"}', values: '70x10'}
    promql_expr_test:
      - expr: job_group_topic:chronik_consumer_lag_records:sum
        eval_time: 5m
        exp_samples:
          - labels: 'job_group_topic:chronik_consumer_lag_records:sum{job="chronik",group="billing",topic="orders"}'
            value: 30

  - name: deleted records are no lag
    interval: 1m
    input_series:
      - {series: 'chronik_partition_high_watermark{job="chronik",instance="node1:9092",topic="orders",partition="0"}', values: '100x45'}
      - {series: 'chronik_partition_log_start_offset{job="chronik",instance="node1:9092",topic="orders",partition="0"}', values: '80x10 100x34'}
      - {series: 'chronik_consumer_committed_offset{job="chronik",instance="node1:9092",group="billing",topic="orders",partition="0"}', values: '70x45'}
    promql_expr_test:
      - expr: job_group_topic:chronik_consumer_lag_records:sum
        eval_time: 5m
        exp_samples:
          - labels: 'job_group_topic:chronik_consumer_lag_records:sum{job="chronik",group="billing",topic="orders"}'
            value: 20
    alert_rule_test:
      - {eval_time: 45m, alertname: ChronikConsumerBehind, exp_alerts: []}

  - name: a transaction hangs
    interval: 1m
    input_series:
      - {series: 'chronik_partition_transaction_age_seconds{job="chronik",instance="node1:9092",topic="orders",partition="0"}', values: '0+60x45'}
    alert_rule_test:
      - {eval_time: 15m, alertname: ChronikTransactionHangs, exp_alerts: []}
      - eval_time: 40m
        alertname: ChronikTransactionHangs
        exp_alerts:
          - exp_labels: {job: chronik, topic: orders, partition: "0", severity: warning}
            exp_annotations:
              summary: 'Partition 0 of orders has had an open transaction for more than 20 minutes.'
              action: 'Consumers with read_committed wait for it. Find it with "chronik-server transaction list" or "kafka-transactions find-hanging", and abort it.'

  - name: a certificate and a revocation list are renewed a little late, and then not at all
    interval: 1m
    input_series:
      - {series: 'chronik_health_problems{job="chronik",instance="node1:9092",kind="certificate_expiring",severity="warning",node="1"}', values: '_x5 1x2 stale _x15 1x25'}
      - {series: 'chronik_health_problems{job="chronik",instance="node1:9092",kind="revocation_list_due",severity="warning",node="1"}', values: '_x5 1x2 stale _x15 1x25'}
    alert_rule_test:
      - {eval_time: 7m, alertname: ChronikCertificateExpiring, exp_alerts: []}
      - {eval_time: 7m, alertname: ChronikRevocationListDue, exp_alerts: []}
      - eval_time: 35m
        alertname: ChronikCertificateExpiring
        exp_alerts:
          - exp_labels: {job: chronik, instance: node1:9092, severity: warning}
            exp_annotations:
              summary: 'A TLS certificate or a trusted authority of node1:9092 expires soon.'
              action: 'Run "chronik-server cluster status", which names the certificate and its expiry, and renew it.'
      - eval_time: 35m
        alertname: ChronikRevocationListDue
        exp_alerts:
          - exp_labels: {job: chronik, instance: node1:9092, severity: warning}
            exp_annotations:
              summary: 'A certificate revocation list of node1:9092 is nearly or already overdue.'
              action: 'Run "chronik-server cluster status", which names the revocation list, and check the job that fetches it.'

  - name: a node has no OAuth keys
    interval: 1m
    input_series:
      - {series: 'chronik_oauth_keys{job="chronik",instance="node1:9092"}', values: '2x20 0x25'}
    alert_rule_test:
      - {eval_time: 15m, alertname: ChronikNoOauthKeys, exp_alerts: []}
      - eval_time: 40m
        alertname: ChronikNoOauthKeys
        exp_alerts:
          - exp_labels: {job: chronik, instance: node1:9092, severity: critical}
            exp_annotations:
              summary: 'node1:9092 has no keys of the OAuth issuer, and refuses all tokens.'
              action: 'The log of node1:9092 says why they cannot be fetched.'

  - name: the reader of the log stops for a while
    interval: 1m
    input_series:
      - {series: 'chronik_log_lines_dropped_total{job="chronik",instance="node1:9092",log="main"}', values: '0x5 9x25'}
    alert_rule_test:
      - eval_time: 8m
        alertname: ChronikLogLinesDropped
        exp_alerts:
          - exp_labels: {job: chronik, instance: node1:9092, log: main, severity: warning}
            exp_annotations:
              summary: 'node1:9092 has dropped lines of its main log.'
              action: 'Check the reader of its standard error, or choose a quieter log_filter.'
      - {eval_time: 25m, alertname: ChronikLogLinesDropped, exp_alerts: []}

  - name: the audit log fails and drops events, for a moment and then for long
    interval: 1m
    input_series:
      - {series: 'chronik_audit_log_failing{job="chronik",instance="node1:9092"}', values: '0x5 1 0x15 1x25'}
      - {series: 'chronik_audit_events_dropped_total{job="chronik",instance="node1:9092",event="change"}', values: '0x5 9x16 10+5x25'}
    alert_rule_test:
      - {eval_time: 6m, alertname: ChronikAuditLogFails, exp_alerts: []}
      - {eval_time: 9m, alertname: ChronikAuditEventsDropped, exp_alerts: []}
      - eval_time: 40m
        alertname: ChronikAuditLogFails
        exp_alerts:
          - exp_labels: {job: chronik, instance: node1:9092, severity: critical}
            exp_annotations:
              summary: 'node1:9092 cannot write its audit log.'
              action: 'Run "chronik-server cluster status", which names the error.'
      - eval_time: 40m
        alertname: ChronikAuditEventsDropped
        exp_alerts:
          - exp_labels: {job: chronik, instance: node1:9092, event: change, severity: warning}
            exp_annotations:
              summary: 'node1:9092 keeps dropping audit events of the kind change.'
              action: 'The "dropped" lines of its audit log name the users or addresses that cause too many events.'

  - name: clients keep nearly as much as they may
    interval: 1m
    input_series:
      - {series: 'chronik_kept{job="chronik",instance="node1:9092",limit="producers_max"}', values: '70x20 90x25'}
      - {series: 'chronik_kept_max{job="chronik",instance="node1:9092",limit="producers_max"}', values: '100x45'}
    alert_rule_test:
      - {eval_time: 15m, alertname: ChronikLimitNear, exp_alerts: []}
      - eval_time: 40m
        alertname: ChronikLimitNear
        exp_alerts:
          - exp_labels: {job: chronik, instance: node1:9092, limit: producers_max, severity: warning}
            exp_annotations:
              summary: 'What clients keep on node1:9092 is above 80% of producers_max.'
              action: 'Look for a client that keeps inventing names or ids, or raise producers_max.'

  - name: transactional ids expire young, once and then steadily, and at last cannot give way
    interval: 1m
    input_series:
      - {series: 'chronik_transactional_ids_expired_young_total{job="chronik",instance="node1:9092"}', values: '0x5 50x25 50+100x30'}
      - {series: 'chronik_kept{job="chronik",instance="node1:9092",limit="transactions_max_bytes"}', values: '90x40 99x20'}
      - {series: 'chronik_kept_max{job="chronik",instance="node1:9092",limit="transactions_max_bytes"}', values: '100x61'}
    alert_rule_test:
      - {eval_time: 22m, alertname: ChronikTransactionalIdsExpireYoung, exp_alerts: []}
      - eval_time: 55m
        alertname: ChronikTransactionalIdsExpireYoung
        exp_alerts:
          - exp_labels: {job: chronik, instance: node1:9092, severity: warning}
            exp_annotations:
              summary: 'Transactional ids on node1:9092 expire less than an hour after their last use.'
              action: 'The log of node1:9092 names such an id. Raise transactions_max_bytes, or let that application take new ids less often.'
      - eval_time: 55m
        alertname: ChronikLimitNear
        exp_alerts:
          - exp_labels: {job: chronik, instance: node1:9092, limit: transactions_max_bytes, severity: warning}
            exp_annotations:
              summary: 'What clients keep on node1:9092 is above 80% of transactions_max_bytes.'
              action: 'Look for a client that keeps inventing names or ids, or raise transactions_max_bytes.'

  - name: the backup has stopped, and a restart of one node does not hide that
    interval: 1m
    input_series:
      - {series: 'chronik_backup_age_seconds{job="chronik",instance="node1:9092"}', values: '3x10 63+60x20'}
      - {series: 'chronik_backup_point{job="chronik",instance="node1:9092"}', values: '7x31'}
      - {series: 'chronik_backup_age_seconds{job="chronik",instance="node2:9092"}', values: '3x10 63+60x8 10+60x11'}
      - {series: 'chronik_backup_point{job="chronik",instance="node2:9092"}', values: '7x19 0x11'}
    alert_rule_test:
      - {eval_time: 11m, alertname: ChronikBackupIsOld, exp_alerts: []}
      - eval_time: 12m
        alertname: ChronikBackupIsOld
        exp_alerts:
          - exp_labels: {job: chronik, severity: warning}
            exp_annotations:
              summary: 'The backup of chronik has had no consistent point for 2m 3s.'
              action: 'Run "chronik-server backup status", which says why. A restore would lack the records of this time.'
      - eval_time: 20m
        alertname: ChronikBackupIsOld
        exp_alerts:
          - exp_labels: {job: chronik, severity: warning}
            exp_annotations:
              summary: 'The backup of chronik has had no consistent point for 10m 3s.'
              action: 'Run "chronik-server backup status", which says why. A restore would lack the records of this time.'

  - name: a link has a problem, and the controller changes
    interval: 1m
    input_series:
      - {series: 'chronik_health_problems{job="chronik",instance="node1:9092",kind="link",severity="warning",node="1"}', values: '1x2 0x7'}
      - {series: 'chronik_health_problems{job="chronik",instance="node2:9092",kind="link",severity="warning",node="2"}', values: '0x2 1x7'}
    alert_rule_test:
      - {eval_time: 4m, alertname: ChronikLinkNeedsAttention, exp_alerts: []}
      - eval_time: 6m
        alertname: ChronikLinkNeedsAttention
        exp_alerts:
          - exp_labels: {job: chronik, severity: warning}
            exp_annotations:
              summary: 'A link of chronik does not copy all that it should.'
              action: 'Run "chronik-server link status", which says why. A forced promotion would lack the records of this time.'

  - name: two share groups have a delay of an hour, and the workers of one have stopped
    interval: 1m
    input_series:
      - {series: 'chronik_partition_high_watermark{job="chronik",instance="node2:9092",topic="orders",partition="0"}', values: '3600+60x70'}
      - {series: 'chronik_consumer_committed_offset{job="chronik",instance="node1:9092",group="healthy",topic="orders",partition="0"}', values: '0+60x70'}
      - {series: 'chronik_share_waiting_records{job="chronik",instance="node1:9092",group="healthy",topic="orders",partition="0"}', values: '3600x70'}
      - {series: 'chronik_consumer_lag_seconds{job="chronik",instance="node1:9092",group="healthy",topic="orders"}', values: '3600x70'}
      - {series: 'chronik_consumer_committed_offset{job="chronik",instance="node1:9092",group="stopped",topic="orders",partition="0"}', values: '0x70'}
      - {series: 'chronik_share_waiting_records{job="chronik",instance="node1:9092",group="stopped",topic="orders",partition="0"}', values: '3600x70'}
    alert_rule_test:
      - {eval_time: 60m, alertname: ChronikConsumerLagsInTime, exp_alerts: []}
      - eval_time: 60m
        alertname: ChronikConsumerBehind
        exp_alerts:
          - exp_labels: {job: chronik, group: stopped, topic: orders, severity: warning}
            exp_annotations:
              summary: 'The group stopped is more than 15 minutes behind in up to 1 partitions of orders.'
              action: 'Check the group''s consumers, or start more of them. If nobody needs the group, delete it ("chronik-server group delete").'

  - name: a key is stuck in one ordered group, and another group works off a backlog
    interval: 1m
    input_series:
      - {series: 'chronik_share_blocking_offset{job="chronik",instance="node1:9092",group="accounts",topic="orders",partition="0"}', values: '12345678x20'}
      - {series: 'chronik_share_blocking_offset{job="chronik",instance="node1:9092",group="busy",topic="orders",partition="0"}', values: '0+9x20'}
    alert_rule_test:
      - {eval_time: 14m, alertname: ChronikShareKeyStuck, exp_alerts: []}
      - eval_time: 16m
        alertname: ChronikShareKeyStuck
        exp_alerts:
          - exp_labels: {job: chronik, group: accounts, topic: orders, partition: '0', severity: warning}
            exp_annotations:
              summary: 'The record at offset 12345678 of orders-0 holds up its key in the group accounts.'
              action: 'Check the worker that holds the record. It may renew the lock without making progress.'

  - name: a producer violates a schema once, and again much later
    interval: 1m
    input_series:
      - {series: 'process_start_time_seconds{job="chronik",instance="node1:9092"}', values: '0x45'}
      - {series: 'up{job="chronik",instance="node1:9092"}', values: '1x45'}
      - {series: 'chronik_schema_invalid_records_total{job="chronik",instance="node1:9092",topic="orders",user="shop",client_id="a"}', values: '_x4 1x30 2x10'}
      - {series: 'chronik_schema_invalid_records_total{job="chronik",instance="node1:9092",topic="unchecked",user="shop",client_id="a"}', values: '_x4 0x40'}
    alert_rule_test:
      - eval_time: 6m
        alertname: ChronikSchemaViolations
        exp_alerts: &violations
          - exp_labels: {job: chronik, topic: orders, severity: warning}
            exp_annotations:
              summary: 'Producers send records that violate the schemas of the topic orders.'
              action: "The console's tab Violations names the clients and their reasons. Rejected records are not retried."
      - {eval_time: 17m, alertname: ChronikSchemaViolations, exp_alerts: *violations}
      - {eval_time: 30m, alertname: ChronikSchemaViolations, exp_alerts: []}
      - {eval_time: 40m, alertname: ChronikSchemaViolations, exp_alerts: *violations}

  - name: a client reports trouble
    interval: 1m
    input_series:
      - {series: 'kafka_client_producer_record_error_total{job="kafka-clients",instance="node1:9092",user="shop",client_id="cart",client_instance_id="a"}', values: '0x10 5x20'}
      - {series: 'kafka_client_producer_record_retry_total{job="kafka-clients",instance="node1:9092",user="shop",client_id="cart",client_instance_id="a"}', values: '0+600x30'}
      - {series: 'kafka_client_producer_buffer_available_bytes{job="kafka-clients",instance="node1:9092",user="shop",client_id="cart",client_instance_id="a"}', values: '5x30'}
      - {series: 'kafka_client_consumer_time_between_poll_max{job="kafka-clients",instance="node1:9092",user="shop",client_id="cart",client_instance_id="a"}', values: '1000x10 250000x20'}
      - {series: 'kafka_client_producer_buffer_total_bytes{job="kafka-clients",instance="node1:9092",user="shop",client_id="cart",client_instance_id="a"}', values: '100x30'}
    alert_rule_test:
      - {eval_time: 5m, alertname: ChronikProducerFails, exp_alerts: []}
      - eval_time: 15m
        alertname: ChronikProducerFails
        exp_alerts:
          - exp_labels: {job: kafka-clients, user: shop, client_id: cart, severity: warning}
            exp_annotations:
              summary: "The client cart of shop has given up records."
              action: "Read the producer's log. These records are lost unless the application sends them again."
      - {eval_time: 10m, alertname: ChronikProducerRetries, exp_alerts: []}
      - eval_time: 25m
        alertname: ChronikProducerRetries
        exp_alerts:
          - exp_labels: {job: kafka-clients, user: shop, client_id: cart, severity: warning}
            exp_annotations:
              summary: "The client cart of shop keeps sending records again."
              action: "Check the health of the cluster, and the errors in the producer's log."
      - {eval_time: 3m, alertname: ChronikProducerBufferFull, exp_alerts: []}
      - eval_time: 10m
        alertname: ChronikProducerBufferFull
        exp_alerts:
          - exp_labels: {job: kafka-clients, user: shop, client_id: cart, severity: warning}
            exp_annotations:
              summary: "The client cart of shop has a nearly full buffer."
              action: "Check its quota and the latency of requests, or raise buffer.memory."
      - {eval_time: 5m, alertname: ChronikConsumerPollsLate, exp_alerts: []}
      - eval_time: 15m
        alertname: ChronikConsumerPollsLate
        exp_alerts:
          - exp_labels: {job: kafka-clients, user: shop, client_id: cart, severity: warning}
            exp_annotations:
              summary: "The client cart of shop has taken more than four minutes between two polls."
              action: "Lower max.poll.records, or raise max.poll.interval.ms, after which it leaves its group."

  - name: a job fails before its first scrape, and its series then move to another node
    interval: 1m
    input_series:
      - {series: 'process_start_time_seconds{job="chronik",instance="node1:9092"}', values: '0x40'}
      - {series: 'chronik_client_rejected_batches_total{job="chronik",instance="node1:9092",user="shop",client_id="cart"}', values: '5x40'}
      - {series: 'kafka_client_producer_record_error_total{job="kafka-clients",instance="node1:9092",user="shop",client_id="cart",client_instance_id="a"}', values: '5x15 stale'}
      - {series: 'kafka_client_producer_record_error_total{job="kafka-clients",instance="node2:9092",user="shop",client_id="cart",client_instance_id="a"}', values: '_x20 5x20'}
    alert_rule_test:
      - eval_time: 2m
        alertname: ChronikBatchesRejected
        exp_alerts:
          - exp_labels: {job: chronik, user: shop, client_id: cart, severity: warning}
            exp_annotations:
              summary: "Batches of the client cart of shop were rejected."
              action: "Read the producer's log. Its records are too large or invalid, or it may not write to the topic."
      - eval_time: 2m
        alertname: ChronikProducerFails
        exp_alerts:
          - exp_labels: {job: kafka-clients, user: shop, client_id: cart, severity: warning}
            exp_annotations:
              summary: "The client cart of shop has given up records."
              action: "Read the producer's log. These records are lost unless the application sends them again."
      - {eval_time: 12m, alertname: ChronikBatchesRejected, exp_alerts: []}
      - {eval_time: 12m, alertname: ChronikProducerFails, exp_alerts: []}
      - {eval_time: 22m, alertname: ChronikProducerFails, exp_alerts: []}

  - name: a share group loses one record, and the copy of another
    interval: 1m
    input_series:
      - {series: 'chronik_share_dead_letters_dropped_total{job="chronik",instance="node1:9092",shard="0"}', values: '0x20'}
      - {series: 'chronik_share_dead_letters_shortened_total{job="chronik",instance="node1:9092",shard="0"}', values: '0x10 1x10'}
      - {series: 'chronik_share_records_total{job="chronik",instance="node1:9092",shard="0",event="exhausted"}', values: '0+1x20'}
      - {series: 'chronik_share_records_total{job="chronik",instance="node1:9092",shard="0",event="deleted"}', values: '0x10 1x10'}
    alert_rule_test:
      - {eval_time: 9m, alertname: ChronikDeadLettersIncomplete, exp_alerts: []}
      - eval_time: 13m
        alertname: ChronikDeadLettersIncomplete
        exp_alerts:
          - exp_labels: {job: chronik, instance: 'node1:9092', severity: warning}
            exp_annotations:
              summary: 'node1:9092 has dropped dead letters, or has written them without their records.'
              action: 'The log of node1:9092 names the group, and what to change.'
      - {eval_time: 9m, alertname: ChronikShareRecordsSkipped, exp_alerts: []}
      - eval_time: 13m
        alertname: ChronikShareRecordsSkipped
        exp_alerts:
          - exp_labels: {job: chronik, instance: 'node1:9092', severity: warning}
            exp_annotations:
              summary: 'A share group on node1:9092 has skipped records that no worker has finished.'
              action: 'The log of node1:9092 names the group. Give it a dead-letter topic, more workers or a longer retention.'

  - name: a dead-letter topic is missing
    interval: 1m
    input_series:
      - {series: 'chronik_share_dead_letters_waiting{job="chronik",instance="node1:9092",shard="0"}', values: '0x10 7x10'}
    alert_rule_test:
      - {eval_time: 14m, alertname: ChronikDeadLettersWaiting, exp_alerts: []}
      - eval_time: 18m
        alertname: ChronikDeadLettersWaiting
        exp_alerts:
          - exp_labels: {job: chronik, instance: 'node1:9092', severity: warning}
            exp_annotations:
              summary: '7 dead letters on node1:9092 wait for their topic.'
              action: 'The log of node1:9092 names the group, and what to change.'

  - name: one link lags, and another is paused
    interval: 1m
    input_series:
      - {series: 'chronik_link_lag_seconds{job="chronik",instance="node1:9092",link="slow"}', values: '0+60x70'}
      - {series: 'chronik_link_paused{job="chronik",instance="node1:9092",link="slow"}', values: '0x70'}
      - {series: 'chronik_link_lag_seconds{job="chronik",instance="node1:9092",link="forgotten"}', values: '0+60x70'}
      - {series: 'chronik_link_paused{job="chronik",instance="node1:9092",link="forgotten"}', values: '1x70'}
    alert_rule_test:
      - {eval_time: 14m, alertname: ChronikLinkLags, exp_alerts: []}
      - eval_time: 18m
        alertname: ChronikLinkLags
        exp_alerts:
          - exp_labels: {job: chronik, link: slow, severity: warning}
            exp_annotations:
              summary: 'A link of chronik is more than five minutes behind its source.'
              action: 'Run "chronik-server link status". Check its rate, the quotas of the source, and the network.'
      - {eval_time: 58m, alertname: ChronikLinkPaused, exp_alerts: []}
      - eval_time: 62m
        alertname: ChronikLinkPaused
        exp_alerts:
          - exp_labels: {job: chronik, link: forgotten, severity: warning}
            exp_annotations:
              summary: 'A link of chronik has been paused for an hour.'
              action: 'Run "chronik-server link resume" before retention in the source deletes what it has not copied.'

  - name: the backup has never begun, and one node has no bucket yet
    interval: 1m
    input_series:
      - {series: 'chronik_backup_age_seconds{job="chronik",instance="node1:9092"}', values: '0+60x20'}
      - {series: 'chronik_backup_point{job="chronik",instance="node1:9092"}', values: '0x20'}
      - {series: 'chronik_backup_age_seconds{job="chronik",instance="node2:9092"}', values: '0x20'}
      - {series: 'chronik_backup_point{job="chronik",instance="node2:9092"}', values: '0x20'}
    alert_rule_test:
      - {eval_time: 2m, alertname: ChronikBackupIsOld, exp_alerts: []}
      - eval_time: 3m
        alertname: ChronikBackupIsOld
        exp_alerts:
          - exp_labels: {job: chronik, severity: warning}
            exp_annotations:
              summary: 'The backup of chronik has had no consistent point for 3m 0s.'
              action: 'Run "chronik-server backup status", which says why. A restore would lack the records of this time.'

  - name: the point is old for a moment after a restore
    interval: 1m
    input_series:
      - {series: 'chronik_backup_age_seconds{job="chronik",instance="node1:9092"}', values: '20 7200 3x10'}
      - {series: 'chronik_backup_point{job="chronik",instance="node1:9092"}', values: '0 8 9+12x10'}
    alert_rule_test:
      - {eval_time: 1m, alertname: ChronikBackupIsOld, exp_alerts: []}
      - {eval_time: 2m, alertname: ChronikBackupIsOld, exp_alerts: []}

  - name: a node that is cut off knows an old point
    interval: 1m
    input_series:
      - {series: 'chronik_backup_age_seconds{job="chronik",instance="node1:9092"}', values: '3x20'}
      - {series: 'chronik_backup_point{job="chronik",instance="node1:9092"}', values: '1+12x20'}
      - {series: 'chronik_backup_age_seconds{job="chronik",instance="node2:9092"}', values: '3+60x20'}
      - {series: 'chronik_backup_point{job="chronik",instance="node2:9092"}', values: '1x20'}
    alert_rule_test:
      - {eval_time: 20m, alertname: ChronikBackupIsOld, exp_alerts: []}

  - name: a cluster has no bucket
    interval: 1m
    input_series:
      - {series: 'chronik_backup_age_seconds{job="chronik",instance="node1:9092"}', values: '0x30'}
      - {series: 'chronik_backup_point{job="chronik",instance="node1:9092"}', values: '0x30'}
      - {series: 'chronik_bucket_requests_total{job="chronik",instance="node1:9092",shard="0",operation="create"}', values: '0x30'}
      - {series: 'chronik_bucket_errors_total{job="chronik",instance="node1:9092",shard="0",operation="create"}', values: '0x30'}
    alert_rule_test:
      - {eval_time: 30m, alertname: ChronikBackupIsOld, exp_alerts: []}
      - {eval_time: 30m, alertname: ChronikBucketRequestsFail, exp_alerts: []}

  - name: reads from the bucket keep failing, and other requests fail for a minute
    interval: 1m
    input_series:
      - {series: 'chronik_bucket_requests_total{job="chronik",instance="node1:9092",shard="0",operation="read"}', values: '0+60x40'}
      - {series: 'chronik_bucket_errors_total{job="chronik",instance="node1:9092",shard="0",operation="read"}', values: '0x10 60+60x29'}
      - {series: 'chronik_bucket_requests_total{job="chronik",instance="node1:9092",shard="1",operation="read"}', values: '0+60x40'}
      - {series: 'chronik_bucket_errors_total{job="chronik",instance="node1:9092",shard="1",operation="read"}', values: '0x40'}
      - {series: 'chronik_bucket_requests_total{job="chronik",instance="node1:9092",shard="0",operation="create"}', values: '0+60x40'}
      - {series: 'chronik_bucket_errors_total{job="chronik",instance="node1:9092",shard="0",operation="create"}', values: '0x10 60x29'}
    alert_rule_test:
      - {eval_time: 15m, alertname: ChronikBucketRequestsFail, exp_alerts: []}
      - eval_time: 25m
        alertname: ChronikBucketRequestsFail
        exp_alerts:
          - exp_labels: {job: chronik, instance: node1:9092, operation: read, severity: warning}
            exp_annotations:
              summary: '50% of the read requests of node1:9092 to the bucket fail.'
              action: 'Check the object store, the network to it, and the credentials of node1:9092. If only reads fail, run "chronik-server backup verify --deep".'
