# Recording and alert rules for Chronik clusters. `severity: critical` means that clients are refused, or records are at
# risk, now; `warning` means that somebody should look within the day. `action` says what to do.
#
# Each job is one cluster, so every aggregation and join keeps the label `job`. Other programs may export the metrics whose
# names do not begin with `chronik_`, so those are selected by the name of the job.
groups:
  - name: chronik-records
    rules:
      # What any node of a cluster says about a partition: a node that is cut off knows less.
      - record: job_topic_partition:raft_leader:max
        expr: max by (job, topic, partition) (raft_leader{job=~"chronik.*"})
      - record: job_topic_partition:partition_isr_size:max
        expr: max by (job, topic, partition) (partition_isr_size{job=~"chronik.*"})
      - record: job_topic_partition:chronik_partition_high_watermark:max
        expr: max by (job, topic, partition) (chronik_partition_high_watermark)
      # The next offset that a group reads: its committed offset, or the log start offset if that is higher.
      - record: job_group_topic_partition:chronik_consumer_next_offset:max
        expr: |
          max by (job, topic, partition) (chronik_partition_log_start_offset)
          > on (job, topic, partition) group_right ()
          max by (job, group, topic, partition) (chronik_consumer_committed_offset)
          or
          max by (job, group, topic, partition) (chronik_consumer_committed_offset)
      - record: job_group_topic:chronik_consumer_lag_records:sum
        expr: |
          sum by (job, group, topic) (
            clamp_min(
              job_topic_partition:chronik_partition_high_watermark:max
              - on (job, topic, partition) group_right ()
              job_group_topic_partition:chronik_consumer_next_offset:max,
              0
            )
          )
      - record: instance:chronik_wal_write_seconds:p99_5m
        expr: |
          histogram_quantile(0.99, sum by (job, instance, le) (rate(chronik_wal_write_seconds_bucket[5m])))
      - record: instance_api:chronik_request_seconds:p99_5m
        expr: |
          histogram_quantile(0.99, sum by (job, instance, api, le) (rate(chronik_request_seconds_bucket[5m])))

  - name: chronik-cluster
    rules:
      - alert: ChronikNotMonitored
        expr: |
          group by (job) (max_over_time(up{job=~"chronik.*"}[1d])) unless on (job) up{job=~"chronik.*"}
          or
          absent(max_over_time(up{job=~"chronik.*"}[1d]))
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "Prometheus scrapes no Chronik broker{{ with $labels.job }} of {{ . }}{{ end }}."
          action: Check the scrape configuration. The names of its jobs must begin with "chronik".

      - alert: ChronikNodeDown
        expr: up{job=~"chronik.*"} == 0
        for: 2m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} does not respond."
          action: Start the broker again. Its log says why it ended. Until it is back, one more failure may stop writes.

      - alert: ChronikNodeUnreachable
        # ChronikNodeDown misses a node that only Prometheus can reach, or that service discovery has dropped.
        expr: |
          max by (job) (cluster_size{job=~"chronik.*"} - cluster_quorum_size{job=~"chronik.*"}) > 0
          unless on (job) up{job=~"chronik.*"} == 0
        for: 2m
        labels:
          severity: warning
        annotations:
          summary: "A node of {{ $labels.job }} cannot reach {{ $value }} of its peers."
          action: Run "chronik-server cluster status", which names them. Start them, or restore the network between the nodes.

      - alert: ChronikNoMajority
        # The last term is for service discovery, which drops the targets of a cluster whose pods are all gone.
        expr: |
          sum by (job) (up{job=~"chronik.*"}) <= count by (job) (up{job=~"chronik.*"}) / 2
          or
          max by (job) (cluster_quorum_size{job=~"chronik.*"}) <= max by (job) (cluster_size{job=~"chronik.*"}) / 2
          or
          max by (job) (chronik_voters_reachable) <= max by (job) (chronik_voters) / 2
          or
          0 * group by (job) (max_over_time(up{job=~"chronik.*"}[1h])) unless on (job) up{job=~"chronik.*"}
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: "{{ $labels.job }} refuses all writes: the nodes that are up ({{ $value }}) are no majority."
          action: Start the missing nodes, or restore the network between them. Do not delete any data directory.

      - alert: ChronikSeveralControllers
        expr: sum by (job) (raft_leader{job=~"chronik.*", topic="__meta"}) > 1
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: "{{ $value }} nodes of {{ $labels.job }} lead the metadata: there are several clusters."
          action: Compare the cluster ids that "chronik-server cluster status" shows for each node. If they differ, find out which cluster has the records that you need before you stop a node of the other one.

      - alert: ChronikCriticalProblem
        # The excluded kinds have their own alerts.
        expr: |
          max by (job, kind, node) (
            chronik_health_problems{
              severity="critical",
              kind!~"no_majority|disk_full|replica_damaged|no_oauth_keys|no_leader|too_few_in_sync|replica_disks_full"
            }
          ) > 0
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: "{{ $labels.job }} has the problem {{ $labels.kind }}{{ with $labels.node }} on node {{ . }}{{ end }}."
          action: Run "chronik-server cluster status", which describes the problem and its remedy.

      - alert: ChronikNodeNotMonitored
        expr: count by (job) (up{job=~"chronik.*"}) < max by (job) (cluster_size{job=~"chronik.*"})
        for: 15m
        labels:
          severity: warning
        annotations:
          summary: "Prometheus scrapes only {{ $value }} nodes of {{ $labels.job }}, which has more."
          action: Add the missing nodes to the scrape configuration.

      - alert: ChronikNodeRestarts
        expr: changes(process_start_time_seconds{job=~"chronik.*"}[1h]) > 2
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} has started {{ $value }} times within an hour."
          action: Read why it ended in its log, then run "chronik-server doctor" on that machine.

      - alert: ChronikNodeRefused
        expr: |
          sum by (job, instance, reason) (
            increase(chronik_raft_handshakes_refused_total{reason=~"version|cluster|cluster_name|address|uuid|same_id|copied"}[10m])
          ) > 0
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} refuses another node, or is refused (reason: {{ $labels.reason }})."
          action: The log of {{ $labels.instance }} names the other node, and says what to change.

      - alert: ChronikSeveralVersions
        expr: count by (job) (count by (job, version) (chronik_build_info)) > 1
        for: 6h
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.job }} has run {{ $value }} versions for six hours."
          action: Complete the upgrade of all nodes.

  - name: chronik-partitions
    rules:
      - alert: ChronikPartitionsWithoutLeader
        # A node that is cut off knows fewer leaders.
        expr: min by (job) (chronik_partitions_without_leader) > 0
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: "{{ $value }} partitions of {{ $labels.job }} have no leader: they can be neither written nor read."
          action: Start the nodes that have their replicas ("chronik-server topic describe" names them).

      - alert: ChronikPartitionsRefuseWrites
        expr: sum by (job) (chronik_partitions_refusing_writes) > 0
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: "{{ $value }} partitions of {{ $labels.job }} refuse writes."
          action: Run "chronik-server cluster status", which names the cause. Usually a node is down, or its disk is full.

      - alert: ChronikPartitionsUnderReplicated
        expr: sum by (job) (chronik_partitions_under_replicated) > 0
        for: 15m
        labels:
          severity: warning
        annotations:
          summary: "{{ $value }} partitions of {{ $labels.job }} have had too few replicas in sync for 15 minutes."
          action: If a node is down, start or replace it. If all run, look for a slow disk or network on the node that lags.

      - alert: ChronikPartitionDamaged
        expr: chronik_partition_damaged == 1
        labels:
          severity: critical
        annotations:
          summary: "{{ $labels.instance }} cannot read all records of partition {{ $labels.partition }} of {{ $labels.topic }}."
          action: Check the disk. The log of {{ $labels.instance }} says what is damaged, and how to repair it.

      # ChronikPartitionDamaged misses a replica that is re-replicated between two scrapes.
      - alert: ChronikReplicaCorrupt
        expr: |
          sum by (job, instance) (
            increase(chronik_replicas_refilled_total[1h]) > 0
            or (chronik_replicas_refilled_total > 0 and on (job, instance) time() - process_start_time_seconds < 3600)
          )
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} has found a corrupt replica, and copies it again from the other nodes."
          action: Check the disk. The log of {{ $labels.instance }} names the partition and the damage.

      - alert: ChronikCompactionBlocked
        expr: |
          sum by (job, instance) (chronik_compaction_failed_partitions + chronik_compaction_waiting_partitions) > 0
        for: 1h
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} cannot compact {{ $value }} partition(s), so they grow."
          action: The log of {{ $labels.instance }} names the error, or the node for which it waits.

      - alert: ChronikLeadersUnstable
        expr: |
          count by (job) (
            max by (job, topic, partition) (
              max_over_time(raft_term{job=~"chronik.*"}[30m]) - min_over_time(raft_term{job=~"chronik.*"}[30m])
            ) > 10
          )
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "{{ $value }} partitions of {{ $labels.job }} have elected leaders more than ten times within 30 minutes."
          action: Look for an overloaded machine, a slow disk or a network that loses packets.

  - name: chronik-storage
    rules:
      - alert: ChronikDiskFull
        expr: chronik_disk_full == 1 or max without (shard) (chronik_wal_refusing) == 1
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: "{{ $labels.instance }} refuses records because its disk is full."
          action: Enlarge the disk, move other files off it, or reassign partitions. Failing that, shorten the retention of large topics.

      - alert: ChronikDataDirectoryOffline
        expr: max by (job, node) (chronik_health_problems{kind="directory_offline"}) > 0
        for: 1m
        labels:
          severity: warning
        annotations:
          summary: "Node {{ $labels.node }} of {{ $labels.job }} runs without one of its disks."
          action: Run "chronik-server cluster status", which names the directory. Repair or replace its disk, and restart the node.

      - alert: ChronikProducersSlowed
        expr: max by (job, node) (chronik_health_problems{kind="producers_slowed"}) > 0
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "Node {{ $labels.node }} of {{ $labels.job }} throttles producers, because compaction cannot keep up."
          action: Raise or remove log.cleaner.io.max.bytes.per.second, use a larger or faster disk, or reassign compacted partitions.

      - alert: ChronikDiskFillsUp
        expr: |
          chronik_disk_available_bytes < 0.3 * chronik_disk_size_bytes
          and predict_linear(chronik_disk_available_bytes[6h], 86400) < 0
          or chronik_disk_available_bytes < 0.05 * chronik_disk_size_bytes
        for: 1h
        labels:
          severity: warning
        annotations:
          summary: "The disk of {{ $labels.instance }} has {{ $value | humanize1024 }}B left and will soon be full."
          action: Enlarge the disk, or move replicas to other nodes. Failing that, shorten the retention of large topics.

      - alert: ChronikDiskHangs
        expr: max without (shard) (chronik_wal_in_flight_seconds) > 5
        for: 30s
        labels:
          severity: critical
        annotations:
          summary: "The disk of {{ $labels.instance }} has not completed a write for {{ $value | humanizeDuration }}."
          action: Look for errors of the disk in the kernel's log (dmesg). If it does not recover, stop the broker, so that other nodes lead its partitions.

      - alert: ChronikDiskSlow
        expr: instance:chronik_wal_write_seconds:p99_5m > 0.2
        for: 15m
        labels:
          severity: warning
        annotations:
          summary: "One in a hundred log writes of {{ $labels.instance }} takes {{ $value | humanizeDuration }} or longer."
          action: Run "chronik-server doctor" on that machine, and look for other programs that use the disk.

  - name: chronik-links
    rules:
      - alert: ChronikLinkNeedsAttention
        expr: max by (job) (chronik_health_problems{kind="link"}) > 0
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "A link of {{ $labels.job }} does not copy all that it should."
          action: Run "chronik-server link status", which says why. A forced promotion would lack the records of this time.

      - alert: ChronikLinkLags
        expr: max by (job, link) (chronik_link_lag_seconds unless chronik_link_paused == 1) > 300
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "A link of {{ $labels.job }} is more than five minutes behind its source."
          action: Run "chronik-server link status". Check its rate, the quotas of the source, and the network.

      - alert: ChronikLinkPaused
        expr: max by (job, link) (chronik_link_paused) == 1
        for: 1h
        labels:
          severity: warning
        annotations:
          summary: "A link of {{ $labels.job }} has been paused for an hour."
          action: Run "chronik-server link resume" before retention in the source deletes what it has not copied.

  - name: chronik-backup
    rules:
      - alert: ChronikBackupIsOld
        # A node that is cut off knows an older point. One that knows none shows the time since its start, or 0 if it has
        # no bucket, so it counts only if no node knows one.
        expr: |
          (
            min by (job) (chronik_backup_age_seconds and chronik_backup_point > 0)
            or max by (job) (chronik_backup_age_seconds)
          ) > 60
        for: 30s
        labels:
          severity: warning
        annotations:
          summary: "The backup of {{ $labels.job }} has had no consistent point for {{ $value | humanizeDuration }}."
          action: Run "chronik-server backup status", which says why. A restore would lack the records of this time.

      - alert: ChronikBucketRequestsFail
        # Stores fail a request now and then, and the node repeats it.
        expr: |
          sum without (shard) (rate(chronik_bucket_errors_total[5m]))
          / sum without (shard) (rate(chronik_bucket_requests_total[5m])) > 0.1
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "{{ $value | humanizePercentage }} of the {{ $labels.operation }} requests of {{ $labels.instance }} to the bucket fail."
          action: Check the object store, the network to it, and the credentials of {{ $labels.instance }}. If only reads fail, run "chronik-server backup verify --deep".

  - name: chronik-clients
    rules:
      - alert: ChronikProduceSlow
        expr: instance_api:chronik_request_seconds:p99_5m{api="Produce"} > 1
        for: 15m
        labels:
          severity: warning
        annotations:
          summary: "One in a hundred produce requests to {{ $labels.instance }} takes {{ $value | humanizeDuration }} or longer."
          action: The dashboard "Chronik / What is slow" shows whether the disk, the processor or another node is the cause.

      - alert: ChronikProcessorBusy
        expr: rate(chronik_shard_cpu_seconds_total[5m]) > 0.9
        for: 30m
        labels:
          severity: warning
        annotations:
          summary: "Shard {{ $labels.shard }} of {{ $labels.instance }} uses {{ $value | humanizePercentage }} of its processor core."
          action: Have producers send larger batches, spread busy partitions over more nodes, or add nodes.

      - alert: ChronikServerErrors
        expr: |
          sum by (job, instance, api, error) (
            rate(chronik_request_errors_total{error=~"UNKNOWN_SERVER_ERROR|KAFKA_STORAGE_ERROR"}[5m])
          ) > 0
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} responds to {{ $labels.api }} requests with {{ $labels.error }}."
          action: The log of {{ $labels.instance }} has the cause.

      - alert: ChronikConnectionsRefused
        expr: sum by (job, instance, limit) (increase(chronik_connections_over_limit_total[10m])) > 0
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} refuses clients because of {{ $labels.limit }}."
          action: Look for a client that opens connections without closing them, or raise {{ $labels.limit }}.

      - alert: ChronikTransactionHangs
        expr: max by (job, topic, partition) (chronik_partition_transaction_age_seconds) > 1200
        for: 1m
        labels:
          severity: warning
        annotations:
          summary: "Partition {{ $labels.partition }} of {{ $labels.topic }} has had an open transaction for more than 20 minutes."
          action: Consumers with read_committed wait for it. Find it with "chronik-server transaction list" or "kafka-transactions find-hanging", and abort it.

      # The node decides when a certificate or a list is due, because that depends on its lifetime.
      - alert: ChronikCertificateExpiring
        expr: max by (job, instance) (chronik_health_problems{kind="certificate_expiring"}) > 0
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "A TLS certificate or a trusted authority of {{ $labels.instance }} expires soon."
          action: Run "chronik-server cluster status", which names the certificate and its expiry, and renew it.

      - alert: ChronikRevocationListDue
        expr: max by (job, instance) (chronik_health_problems{kind="revocation_list_due"}) > 0
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "A certificate revocation list of {{ $labels.instance }} is nearly or already overdue."
          action: Run "chronik-server cluster status", which names the revocation list, and check the job that fetches it.

      - alert: ChronikNoOauthKeys
        expr: chronik_oauth_keys == 0
        for: 2m
        labels:
          severity: critical
        annotations:
          summary: "{{ $labels.instance }} has no keys of the OAuth issuer, and refuses all tokens."
          action: The log of {{ $labels.instance }} says why they cannot be fetched.

      - alert: ChronikAuditLogFails
        expr: chronik_audit_log_failing == 1
        for: 2m
        labels:
          severity: critical
        annotations:
          summary: "{{ $labels.instance }} cannot write its audit log."
          action: Run "chronik-server cluster status", which names the error.

      - alert: ChronikLogLinesDropped
        expr: increase(chronik_log_lines_dropped_total[10m]) > 0
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} has dropped lines of its {{ $labels.log }} log."
          action: Check the reader of its standard error, or choose a quieter log_filter.

      # A single burst is over before this fires.
      - alert: ChronikAuditEventsDropped
        expr: increase(chronik_audit_events_dropped_total[5m]) > 0
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} keeps dropping audit events of the kind {{ $labels.event }}."
          action: The "dropped" lines of its audit log name the users or addresses that cause too many events.

      # Transactional ids stay at 90% for as long as old ones give way.
      - alert: ChronikLimitNear
        expr: |
          chronik_kept{limit!="transactions_max_bytes"} / chronik_kept_max > 0.8
          or chronik_kept / chronik_kept_max > 0.95
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "What clients keep on {{ $labels.instance }} is above 80% of {{ $labels.limit }}."
          action: Look for a client that keeps inventing names or ids, or raise {{ $labels.limit }}.

      - alert: ChronikTransactionalIdsExpireYoung
        expr: increase(chronik_transactional_ids_expired_young_total[10m]) > 0
        for: 15m
        labels:
          severity: warning
        annotations:
          summary: "Transactional ids on {{ $labels.instance }} expire less than an hour after their last use."
          action: The log of {{ $labels.instance }} names such an id. Raise transactions_max_bytes, or let that application take new ids less often.

      # Offsets also count markers and aborted records, which the lag in seconds leaves out. Clocks may differ by a minute.
      - alert: ChronikConsumerBehind
        expr: |
          count by (job, group, topic) (
            (
              job_group_topic_partition:chronik_consumer_next_offset:max
              + max by (job, group, topic, partition) (chronik_share_waiting_records)
              or job_group_topic_partition:chronik_consumer_next_offset:max
            )
            < on (job, topic, partition) group_left ()
            (job_topic_partition:chronik_partition_high_watermark:max offset 15m)
          )
          unless max by (job, group, topic) (chronik_consumer_lag_seconds) < 840
        for: 15m
        labels:
          severity: warning
        annotations:
          summary: "The group {{ $labels.group }} is more than 15 minutes behind in up to {{ $value }} partitions of {{ $labels.topic }}."
          action: Check the group's consumers, or start more of them. If nobody needs the group, delete it ("chronik-server group delete").

      # A lag that is unknown for a moment does not restart the 20 minutes.
      - alert: ChronikConsumerLagsInTime
        expr: |
          max by (job, group, topic) (last_over_time(chronik_consumer_lag_seconds[2m])) > 900
          unless on (job, group, topic) ALERTS{alertname="ChronikConsumerBehind", alertstate="firing"}
          unless on (job, group, topic) max_over_time(chronik_share_waiting_records[2m]) > 0
        for: 20m
        labels:
          severity: warning
        annotations:
          summary: "The oldest record of {{ $labels.topic }} that the group {{ $labels.group }} has not committed is {{ $value | humanizeDuration }} old."
          action: Check the group's consumers, or start more of them. Also check that producers set current timestamps.

      - alert: ChronikConsumerLagUnknown
        expr: max by (job, group, topic) (max_over_time(chronik_consumer_lag_unknown_partitions[2m])) > 0
        for: 15m
        labels:
          severity: warning
        annotations:
          summary: "It is unknown how many seconds the group {{ $labels.group }} lags in {{ $value }} partitions of {{ $labels.topic }}."
          action: Check that these partitions have leaders, and that the bucket responds. If records have no timestamps or future ones, set message.timestamp.type=LogAppendTime.

      - alert: ChronikDeadLettersIncomplete
        expr: |
          sum by (job, instance) (
            increase(chronik_share_dead_letters_dropped_total[1h]) + increase(chronik_share_dead_letters_shortened_total[1h])
          ) > 0
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} has dropped dead letters, or has written them without their records."
          action: The log of {{ $labels.instance }} names the group, and what to change.

      - alert: ChronikDeadLettersWaiting
        expr: sum by (job, instance) (chronik_share_dead_letters_waiting) > 0
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: '{{ $value | printf "%.0f" }} dead letters on {{ $labels.instance }} wait for their topic.'
          action: The log of {{ $labels.instance }} names the group, and what to change.

      - alert: ChronikShareKeyStuck
        expr: |
          max by (job, group, topic, partition) (chronik_share_blocking_offset)
          == max by (job, group, topic, partition) (chronik_share_blocking_offset offset 10m)
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: 'The record at offset {{ $value | printf "%.0f" }} of {{ $labels.topic }}-{{ $labels.partition }} holds up its key in the group {{ $labels.group }}.'
          action: Check the worker that holds the record. It may renew the lock without making progress.

      - alert: ChronikShareRecordsSkipped
        expr: |
          sum by (job, instance) (increase(chronik_share_records_total{event=~"discarded|deleted"}[1h])) > 0
        labels:
          severity: warning
        annotations:
          summary: "A share group on {{ $labels.instance }} has skipped records that no worker has finished."
          action: The log of {{ $labels.instance }} names the group. Give it a dead-letter topic, more workers or a longer retention.

      # A series begins with its first violation, which is no increase. The second term finds that, unless the series was
      # absent only because a scrape failed. The third finds a series that has reached its old value after a restart.
      - alert: ChronikSchemaViolations
        expr: |
          sum by (job, topic) (
            increase(chronik_schema_invalid_records_total[15m]) > 0
            or (chronik_schema_invalid_records_total > 0 unless chronik_schema_invalid_records_total offset 15m)
              and on (job, instance) up offset 15m == 1
            or chronik_schema_invalid_records_total > 0 and on (job, instance) time() - process_start_time_seconds < 900
          )
        labels:
          severity: warning
        annotations:
          summary: "Producers send records that violate the schemas of the topic {{ $labels.topic }}."
          action: The console's tab Violations names the clients and their reasons. Rejected records are not retried.

      # The terms are those of ChronikSchemaViolations: a client may have rejections at its first scrape.
      - alert: ChronikBatchesRejected
        expr: |
          sum by (job, user, client_id) (
            increase(chronik_client_rejected_batches_total[10m]) > 0
            or (chronik_client_rejected_batches_total > 0 unless chronik_client_rejected_batches_total offset 10m)
              and on (job, instance) up offset 10m == 1
            or chronik_client_rejected_batches_total > 0 and on (job, instance) time() - process_start_time_seconds < 600
          )
        labels:
          severity: warning
        annotations:
          summary: "Batches of the client {{ $labels.client_id }} of {{ $labels.user }} were rejected."
          action: Read the producer's log. Its records are too large or invalid, or it may not write to the topic.

      # The next four need a subscription to client metrics, and a scrape of /metrics/clients.
      # A producer's counter continues on whichever node it pushes to, and may have failures at its first push.
      - alert: ChronikProducerFails
        expr: |
          count by (job, user, client_id) (
            (max by (job, user, client_id, client_instance_id) (max_over_time(kafka_client_producer_record_error_total[10m])) > 0)
            unless
            (
              max by (job, user, client_id, client_instance_id) (max_over_time(kafka_client_producer_record_error_total[10m]))
              <= max by (job, user, client_id, client_instance_id) (max_over_time(kafka_client_producer_record_error_total[1h] offset 10m))
            )
          )
        labels:
          severity: warning
        annotations:
          summary: "The client {{ $labels.client_id }} of {{ $labels.user }} has given up records."
          action: Read the producer's log. These records are lost unless the application sends them again.

      # A producer that is stuck on one record retries it once a second.
      - alert: ChronikProducerRetries
        expr: |
          sum by (job, user, client_id) (rate(kafka_client_producer_record_retry_total[5m])) > 0.5
        for: 15m
        labels:
          severity: warning
        annotations:
          summary: "The client {{ $labels.client_id }} of {{ $labels.user }} keeps sending records again."
          action: Check the health of the cluster, and the errors in the producer's log.

      - alert: ChronikProducerBufferFull
        expr: |
          min by (job, user, client_id) (kafka_client_producer_buffer_available_bytes / kafka_client_producer_buffer_total_bytes) < 0.1
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "The client {{ $labels.client_id }} of {{ $labels.user }} has a nearly full buffer."
          action: Check its quota and the latency of requests, or raise buffer.memory.

      # The first part knows only polls that have happened. A consumer that fetches or has no partitions may be within a long poll.
      - alert: ChronikConsumerPollsLate
        expr: |
          max by (job, user, client_id) (kafka_client_consumer_time_between_poll_max) > 240000
          or
          max by (job, user, client_id) (
            min by (job, user, client_id, client_instance_id) (kafka_client_consumer_last_poll_seconds_ago) > 240
            unless on (job, user, client_id, client_instance_id)
            (kafka_client_consumer_fetch_manager_fetch_rate > 0 or on (job, client_instance_id) kafka_client_consumer_coordinator_assigned_partitions == 0)
          )
        labels:
          severity: warning
        annotations:
          summary: "The client {{ $labels.client_id }} of {{ $labels.user }} has taken more than four minutes between two polls."
          action: Lower max.poll.records, or raise max.poll.interval.ms, after which it leaves its group.

      - alert: ChronikConsumersNotMonitored
        expr: chronik_consumer_lag_omitted_series > 0
        for: 1h
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} does not show the offsets of {{ $value }} partitions of consumer groups."
          action: Raise consumer_lag_series_max, so that consumers that lag are noticed.
