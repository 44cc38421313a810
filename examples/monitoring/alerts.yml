# Alert rules for Prometheus. Scrape all nodes of a cluster in one job: the rules aggregate by `job`.
# After a change, run `promtool test rules alerts.test.yml`.
groups:
  - name: yeoul
    rules:
      - alert: YeoulNodeDown
        expr: up == 0 and on (job, instance) last_over_time(yeoul_build_info[1d])
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: "Node {{ $labels.instance }} does not answer"
          description: "Check whether the process runs, and read its log. The alert ends a day after the last answer."

      - alert: YeoulNoActiveController
        expr: sum by (job) (kafka_controller_kafkacontroller_activecontrollercount) != 1
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "The metadata quorum of {{ $labels.job }} has {{ $value }} leaders"
          description: "The cluster cannot create topics or replace a failed leader. Start a majority of the controllers."

      - alert: YeoulPartitionsWithoutLeader
        expr: max by (job) (kafka_controller_kafkacontroller_offlinepartitionscount) > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $value }} partitions of {{ $labels.job }} have no leader"
          description: "Clients cannot read or write them. Start a broker that has a replica. `yeoul topics --describe --unavailable-partitions` lists them."

      - alert: YeoulPartitionsBelowMinIsr
        expr: sum by (job) (kafka_server_replicamanager_underminisrpartitioncount) > 0
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: "{{ $value }} partitions of {{ $labels.job }} reject writes with acks=all"
          description: "They have fewer in-sync replicas than min.insync.replicas. `yeoul topics --describe --under-min-isr-partitions` lists them."

      - alert: YeoulUnderReplicatedPartitions
        expr: sum by (job) (kafka_server_replicamanager_underreplicatedpartitions) > 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $value }} partitions of {{ $labels.job }} are under-replicated"
          description: "Followers are down or behind. Do not restart another node. `yeoul topics --describe --under-replicated-partitions` lists them."

      - alert: YeoulBrokerFenced
        expr: max by (job) (kafka_controller_kafkacontroller_fencedbrokercount) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $value }} brokers of {{ $labels.job }} are fenced"
          description: "They are down, or cannot reach the active controller. Start them, or unregister brokers that will not return."

      - alert: YeoulWitnessAway
        expr: max by (job) (yeoul_witness_state{state="away"}) == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "The witness of {{ $labels.job }} is away"
          description: "Without it, the absence of one broker stops writes with acks=all. Start the witness, or read its log."

      - alert: YeoulWitnessFull
        expr: min by (job) (yeoul_witness_room_bytes) == 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "The witness of {{ $labels.job }} is full"
          description: "Writes with acks=all fail while a broker is away. Start that broker, or give the witness more disk space."

      - alert: YeoulWitnessFills
        expr: min by (job) (yeoul_witness_lasts_seconds) < 3600
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "The disk of the witness of {{ $labels.job }} lasts less than an hour"
          description: "A longer absence of a broker stops writes with acks=all. Give the witness more disk space."

      - alert: YeoulTakenOver
        expr: max by (job) (yeoul_taken_over) == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "One machine has taken over {{ $labels.job }}"
          description: "New records have a single copy. Start the other machine with `yeoul server FILE --replace`."

      - alert: YeoulLogDirectoryOffline
        expr: kafka_log_logmanager_offlinelogdirectorycount > 0
        labels: {severity: critical}
        annotations:
          summary: "A disk of {{ $labels.instance }} has failed"
          description: "The log of the broker names the directory and the error. Replace the disk, then restart the broker."

      - alert: YeoulDiskStalls
        expr: increase(yeoul_journal_stalls_total[10m]) > 0
        labels: {severity: warning}
        annotations:
          summary: "Disk {{ $labels.logDirectory }} of {{ $labels.instance }} stalls"
          description: "Producers waited while the disk made no progress for 10 seconds. The log of the broker contains the cause."

      - alert: YeoulDiskHangs
        expr: yeoul_disk_hanging == 1
        labels: {severity: critical}
        annotations:
          summary: "A disk of {{ $labels.instance }} hangs"
          description: "The node gives up its partitions, and returns when the disk works again. Check the disk and the kernel's log."

      - alert: YeoulBrokerIsolated
        expr: yeoul_broker_isolated == 1
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} reaches no controller and no follower"
          description: "It rejects reads and writes of partitions that can have another leader. Check its network, and whether the other nodes run."

      - alert: YeoulNodeWaitsForControllers
        expr: yeoul_controller_recovering == 1 or kafka_server_kafkaserver_brokerstate == 1
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} has not completed its start after 10 minutes"
          description: "It probably waits for controllers, and its log names them. A controller with an empty disk does not vote meanwhile."

      - alert: YeoulPartitionsLost
        expr: max by (job) (yeoul_lost_partitions) > 0
        labels: {severity: critical}
        annotations:
          summary: "{{ $value }} partitions of {{ $labels.job }} have lost all their replicas"
          description: "Repair the disks, or accept the loss. `yeoul status` prints the command that brings a partition back empty."

      - alert: YeoulLeaderLacksRecords
        expr: yeoul_replicas_keeping_records > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} has committed records that their leader lacks"
          description: "The follower may truncate them after 10 minutes. `yeoul status` names a partition and the next step."

      - alert: YeoulRecordsTruncated
        expr: yeoul_saved_truncations > 0
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} has truncated committed records"
          description: "It keeps a copy for 7 days. `yeoul status` names the directory."

      - alert: YeoulLeaderCannotOpenLog
        expr: yeoul_unusable_leaders > 0
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} cannot open the files of a partition that it leads"
          description: "Clients of this partition fail. The log of the broker names the files and the remedy."

      - alert: YeoulBackupLate
        expr: yeoul_backup_lag_seconds > 600
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "The backup of {{ $labels.instance }} is more than 10 minutes old"
          description: "A loss of all disks would lose the newer records. `yeoul status` names the topic, and any error of the store."

      - alert: YeoulBackupAgeUnknown
        expr: yeoul_backup_unknown_partitions > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} does not know the age of its backup"
          description: "A partition waits for the store, loads its copy, or has not finished its first copy. Run `yeoul status`."

      # After 10 minutes, the rounds omit the partition that delays them, and the age falls again.
      # Keep the limit above twice `yeoul.tier.backup.interval.ms`.
      - alert: YeoulRestorePointLate
        expr: max by (job) (yeoul_backup_point_age_seconds) > 300
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "The restore point of {{ $labels.job }} is more than 5 minutes old"
          description: "A restore would return to that time. `yeoul backup` names the partition that delays the next point."

      - alert: YeoulRestorePointPartial
        expr: max by (job) (yeoul_backup_point_partial) > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "The restore point of {{ $labels.job }} omits a partition"
          description: "A restore cannot reach one moment, so applications could repeat or skip work. `yeoul backup` names the partition."

      - alert: YeoulRestorePointUnknown
        expr: max by (job) (yeoul_backup_lag_seconds) unless max by (job) (yeoul_backup_point_age_seconds)
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "No broker of {{ $labels.job }} knows the age of the restore point"
          description: "The store has no restore point, or fails, or an older broker runs. Run `yeoul backup`."

      - alert: YeoulControllerIsNoVoter
        expr: yeoul_controller_observing > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} is a controller, but no voter"
          description: "It cannot take over from a failed controller. `yeoul status` says how to add it."

      - alert: YeoulReplicaIsDamaged
        expr: yeoul_damaged_replicas > 0
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} has damaged records that wait for their repair"
          description: "`yeoul scrub --status` says what the repair waits for."

      - alert: YeoulRecordsAreIrreparable
        expr: yeoul_irreparable_replicas > 0
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} has damaged records that no replica can repair"
          description: "Consumers stop there. `yeoul scrub --status` names the offsets and the next step."

      - alert: YeoulRecordsWereDamaged
        expr: yeoul_repaired_replicas > 0
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} had damaged records during the last day"
          description: "Check its disks, and run `yeoul scrub`."

      - alert: YeoulFollowerIsSlow
        expr: sum by (job) (yeoul_slow_followers) > 0
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "{{ $value }} replicas of {{ $labels.job }} are too slow to stay in sync"
          description: "`yeoul status` names their broker. Check its disks and its network."

      - alert: YeoulLeaderReplaced
        expr: sum by (job, reason) (increase(yeoul_leader_moves_total[1h])) > 0
        labels: {severity: warning}
        annotations:
          summary: "Replicas of {{ $labels.job }} have replaced a leader: {{ $labels.reason }}"
          description: "`yeoul status` names the former leader. Check its disks and its network."

      - alert: YeoulProduceFails
        expr: |
          rate(kafka_server_brokertopicmetrics_failedproducerequests_total{topic=""}[5m])
            / rate(kafka_server_brokertopicmetrics_totalproducerequests_total{topic=""}[5m]) > 0.01
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "More than 1 % of the writes to {{ $labels.instance }} fail"
          description: "Check the free space of the disks, and the in-sync replicas. The dashboard shows the error codes."

      - alert: YeoulProduceIsSlow
        expr: |
          histogram_quantile(0.99, sum by (job, instance, le) (
            rate(kafka_network_requestmetrics_totaltimems_bucket{request="Produce"}[5m]))) > 1024
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "More than 1 % of the writes to {{ $labels.instance }} take over a second"
          description: "The broker logs each slow request with its longest phase."

      - alert: YeoulHangingTransaction
        expr: sum by (job) (yeoul_partitions_with_hanging_transactions) > 0
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "A transaction blocks {{ $value }} partitions of {{ $labels.job }}"
          description: "Consumers with read_committed cannot continue. The log of the broker contains the command that aborts the transaction."

      - alert: YeoulGroupIsBehind
        expr: max by (job, consumergroup, topic) (yeoul_consumergroup_lag_seconds) > 900
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "Group {{ $labels.consumergroup }} is more than 15 minutes behind in {{ $labels.topic }}"
          description: "The page of the group in the console shows the cause."

      - alert: YeoulGroupLostMessages
        expr: |
          count by (job, consumergroup, topic) (
            max by (job, consumergroup, topic, partition) (kafka_consumergroup_current_offset)
            < on (job, topic, partition) group_left ()
            max by (job, topic, partition) (kafka_log_log_logstartoffset))
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "Topic {{ $labels.topic }} deleted messages that group {{ $labels.consumergroup }} has not read"
          description: "Increase the retention of the topic, or make the group faster. Delete the group if no application uses it."

      - alert: YeoulTierFails
        expr: yeoul_tier_failing == 1
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} cannot use its object store"
          description: "Uploads and backups wait, and old records can be unreadable. `yeoul status` names the error."

      - alert: YeoulTierUploadsLate
        expr: yeoul_tier_oldest_waiting_segment_seconds > 1800
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "A segment on {{ $labels.instance }} has waited more than 30 minutes for its upload"
          description: "The local disks fill meanwhile. Check `yeoul status`, and the bandwidth to the store."

      - alert: YeoulErasurePending
        expr: max by (job) (yeoul_erasure_oldest_pending_seconds) > 86400
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "An erasure in {{ $labels.job }} has been pending for more than a day"
          description: "Copies of its records can still exist. The page Erasures of the console names the node or table that it waits for."

      # The other jobs succeed only while their condition holds, and a scrub can take hours.
      - alert: YeoulJobStalls
        expr: |
          time() - yeoul_job_last_success_timestamp_seconds{
            job_name=~"retention|high-watermark-checkpoint|producer-expiry|producer-recount|fetch-session-expiry|replica-check|health-check|journal-watchdog|hanging-transaction-check|certificate-reload"} > 3600
          and on (job, instance) yeoul_uptime_seconds > 3600
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "The job {{ $labels.job_name }} of {{ $labels.instance }} has had no success for an hour"
          description: "Look for its error in the log of the node. docs/reference/metrics.md explains each job."

      - alert: YeoulCertificateExpires
        expr: yeoul_tls_certificate_expiry_timestamp_seconds - time() < 14 * 86400
        labels: {severity: warning}
        annotations:
          summary: "The certificate of listener {{ $labels.listener }} of {{ $labels.instance }} expires within 14 days"
          description: "Renew the certificate. Clients cannot connect after it has expired."

      - alert: YeoulAuditTrailFails
        expr: yeoul_audit_failing == 1
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} cannot write its audit trail"
          description: "Check the free space and the permissions of yeoul.audit.file."

      - alert: YeoulTooManyOpenFiles
        expr: process_open_fds / process_max_fds > 0.8 and on (job, instance) yeoul_build_info
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} uses more than 80 % of its file descriptors"
          description: "Raise the limit (LimitNOFILE in systemd), or find the client that leaks connections."

      - alert: YeoulBudgetExhausted
        expr: increase(yeoul_budget_exhaustions_total[5m]) > 0
        labels: {severity: warning}
        annotations:
          summary: "Clients have exhausted the budget {{ $labels.budget }} of {{ $labels.instance }}"
          description: "The log and the console name the client that holds most of it."

      - alert: YeoulStateRejected
        expr: increase(yeoul_state_rejections_total[5m]) > 0
        labels: {severity: warning}
        annotations:
          summary: "The table {{ $labels.table }} of {{ $labels.instance }} rejects new state of a client"
          description: "The log names the principal, and the setting that raises the limit."

      - alert: YeoulGroupIdCollision
        expr: yeoul_group_id_collision == 1
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.first }} and {{ $labels.second }} share the group {{ $labels.consumergroup }}"
          description: "{{ $labels.evidence }} Give the second its own group.id. `yeoul consumer-groups --describe` prints the commands."

      - alert: YeoulLookupIndexLost
        expr: yeoul_get_lost_indexes > 0
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} has no memory for the index of a topic's keys"
          description: "Lookups and puts fail while it leads the topic. `yeoul status` names the topic. Raise yeoul.get.bytes.max."

      - alert: YeoulLookupsFail
        expr: increase(yeoul_get_lookups_total{result="unavailable"}[2m]) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Lookups of keys fail on {{ $labels.instance }}"
          description: "`yeoul get TOPIC KEY` prints the reason."

      - alert: YeoulPutsFail
        expr: sum without (result) (increase(yeoul_put_requests_total{result=~"unavailable|unknown"}[2m])) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Puts fail on {{ $labels.instance }}"
          description: "Clients get no decision, and must repeat their puts with the same keys. Their errors have the reason. Run `yeoul status`."

      - alert: YeoulLakeDown
        expr: up == 0 and on (job, instance) last_over_time(yeoul_lake_ready[1d])
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "The lake at {{ $labels.instance }} does not answer"
          description: "Check whether the process runs, and read its log."

      - alert: YeoulLakeMissesTopics
        expr: yeoul_lake_ready == 0 or yeoul_lake_discovery_problems > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "The lake at {{ $labels.instance }} cannot read topics or settings, or reach another lake process"
          description: "Its log has the reason."

      - alert: YeoulLakeTablesFail
        # Each new attempt clears the failure for a moment.
        expr: max_over_time(yeoul_lake_failing_tables[2m]) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Tables of the lake at {{ $labels.instance }} get no new rows, or have a loss"
          description: "Its log names the topics and the reasons."

      - alert: YeoulLakeBehind
        expr: yeoul_lake_table_age_seconds > 600 or yeoul_lake_filling_tables > 0
        for: 30m
        labels: {severity: warning}
        annotations:
          summary: "A table of the lake at {{ $labels.instance }} lacks records"
          description: "A backfill runs, or the lake or its storage is too slow. `yeoul lag yeoul-lake` shows the topics."

      - alert: YeoulViewsDown
        expr: up == 0 and on (job, instance) last_over_time(yeoul_views_standby[1d])
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "The runner of views at {{ $labels.instance }} does not answer"
          description: "Check whether the process runs, and read its log."

      - alert: YeoulViewsOld
        # Views have no age before their first rows.
        expr: yeoul_views_age_seconds > 60 or (yeoul_views_standby == 0 unless yeoul_views_age_seconds)
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "The views of the runner at {{ $labels.instance }} are not current"
          description: "Their lookups can fail. `yeoul status` names the cause."
