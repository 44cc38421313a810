# Unit tests of alerts.yml. Each problem begins in minute 10. Each alert is silent until a minute before it must fire.
rule_files: [alerts.yml]
tests:
  - interval: 1m
    input_series:
      - {series: 'up{job="shop",instance="a:9095"}', values: 1x9 0x50}
      - {series: 'yeoul_build_info{job="shop",instance="a:9095",version="1"}', values: 1x9 stale}
      - {series: 'up{job="other",instance="c:9100"}', values: 0x60}
    alert_rule_test:
      - {alertname: YeoulNodeDown, eval_time: 11m}
      - alertname: YeoulNodeDown
        eval_time: 12m
        exp_alerts:
          - exp_labels: {severity: critical, job: shop, instance: "a:9095"}
            exp_annotations:
              summary: "Node a:9095 does not answer"
              description: "Check whether the process runs, and read its log. The alert ends a day after the last answer."

  - interval: 1m
    input_series:
      - {series: 'kafka_controller_kafkacontroller_activecontrollercount{job="shop",instance="a:9095"}', values: 1x9 0x50}
      - {series: 'kafka_controller_kafkacontroller_activecontrollercount{job="shop",instance="b:9095"}', values: 0x60}
    alert_rule_test:
      - {alertname: YeoulNoActiveController, eval_time: 10m}
      - alertname: YeoulNoActiveController
        eval_time: 11m
        exp_alerts:
          - exp_labels: {severity: critical, job: shop}
            exp_annotations:
              summary: "The metadata quorum of shop has 0 leaders"
              description: "The cluster cannot create topics or replace a failed leader. Start a majority of the controllers."

  - interval: 1m
    input_series:
      - {series: 'kafka_controller_kafkacontroller_offlinepartitionscount{job="shop",instance="a:9095"}', values: 0x9 2x50}
      - {series: 'kafka_controller_kafkacontroller_offlinepartitionscount{job="shop",instance="b:9095"}', values: 0x9 1x50}
    alert_rule_test:
      - {alertname: YeoulPartitionsWithoutLeader, eval_time: 10m}
      - alertname: YeoulPartitionsWithoutLeader
        eval_time: 11m
        exp_alerts:
          - exp_labels: {severity: critical, job: shop}
            exp_annotations:
              summary: "2 partitions of shop have no leader"
              description: "Clients cannot read or write them. Start a broker that has a replica. `yeoul topics --describe --unavailable-partitions` lists them."

  - interval: 1m
    input_series:
      - {series: 'kafka_server_replicamanager_underminisrpartitioncount{job="shop",instance="a:9095"}', values: 0x9 2x50}
      - {series: 'kafka_server_replicamanager_underminisrpartitioncount{job="shop",instance="b:9095"}', values: 0x9 1x50}
    alert_rule_test:
      - {alertname: YeoulPartitionsBelowMinIsr, eval_time: 11m}
      - alertname: YeoulPartitionsBelowMinIsr
        eval_time: 12m
        exp_alerts:
          - exp_labels: {severity: critical, job: shop}
            exp_annotations:
              summary: "3 partitions of shop reject writes with acks=all"
              description: "They have fewer in-sync replicas than min.insync.replicas. `yeoul topics --describe --under-min-isr-partitions` lists them."

  - interval: 1m
    input_series:
      - {series: 'kafka_server_replicamanager_underreplicatedpartitions{job="shop",instance="a:9095"}', values: 0x9 2x50}
      - {series: 'kafka_server_replicamanager_underreplicatedpartitions{job="shop",instance="b:9095"}', values: 0x9 1x50}
    alert_rule_test:
      - {alertname: YeoulUnderReplicatedPartitions, eval_time: 19m}
      - alertname: YeoulUnderReplicatedPartitions
        eval_time: 20m
        exp_alerts:
          - exp_labels: {severity: warning, job: shop}
            exp_annotations:
              summary: "3 partitions of shop are under-replicated"
              description: "Followers are down or behind. Do not restart another node. `yeoul topics --describe --under-replicated-partitions` lists them."

  - interval: 1m
    input_series:
      - {series: 'kafka_controller_kafkacontroller_fencedbrokercount{job="shop",instance="a:9095"}', values: 0x9 2x50}
      - {series: 'kafka_controller_kafkacontroller_fencedbrokercount{job="shop",instance="b:9095"}', values: 0x9 1x50}
    alert_rule_test:
      - {alertname: YeoulBrokerFenced, eval_time: 14m}
      - alertname: YeoulBrokerFenced
        eval_time: 15m
        exp_alerts:
          - exp_labels: {severity: warning, job: shop}
            exp_annotations:
              summary: "2 brokers of shop are fenced"
              description: "They are down, or cannot reach the active controller. Start them, or unregister brokers that will not return."

  - interval: 1m
    input_series:
      - {series: 'kafka_log_logmanager_offlinelogdirectorycount{job="shop",instance="a:9095"}', values: 0x9 1x50}
    alert_rule_test:
      - {alertname: YeoulLogDirectoryOffline, eval_time: 9m}
      - alertname: YeoulLogDirectoryOffline
        eval_time: 10m
        exp_alerts:
          - exp_labels: {severity: critical, job: shop, instance: "a:9095"}
            exp_annotations:
              summary: "A disk of a:9095 has failed"
              description: "The log of the broker names the directory and the error. Replace the disk, then restart the broker."

  - interval: 1m
    input_series:
      - {series: 'yeoul_journal_stalls_total{job="shop",instance="a:9095",logDirectory="/data"}', values: 0x9 1x50}
    alert_rule_test:
      - {alertname: YeoulDiskStalls, eval_time: 9m}
      - alertname: YeoulDiskStalls
        eval_time: 10m
        exp_alerts:
          - exp_labels: {severity: warning, job: shop, instance: "a:9095", logDirectory: /data}
            exp_annotations:
              summary: "Disk /data of a:9095 stalls"
              description: "Producers waited while the disk made no progress for 10 seconds. The log of the broker contains the cause."

  - interval: 1m
    input_series:
      - {series: 'kafka_server_brokertopicmetrics_failedproducerequests_total{job="shop",instance="a:9095"}', values: 0x9 50+50x50}
      - {series: 'kafka_server_brokertopicmetrics_totalproducerequests_total{job="shop",instance="a:9095"}', values: 0+100x60}
      - {series: 'kafka_server_brokertopicmetrics_failedproducerequests_total{job="shop",instance="a:9095",topic="orders"}', values: 0x9 50+50x50}
      - {series: 'kafka_server_brokertopicmetrics_totalproducerequests_total{job="shop",instance="a:9095",topic="orders"}', values: 0+100x60}
    alert_rule_test:
      - {alertname: YeoulProduceFails, eval_time: 14m}
      - alertname: YeoulProduceFails
        eval_time: 15m
        exp_alerts:
          - exp_labels: {severity: critical, job: shop, instance: "a:9095"}
            exp_annotations:
              summary: "More than 1 % of the writes to a:9095 fail"
              description: "Check the free space of the disks, and the in-sync replicas. The dashboard shows the error codes."

  - interval: 1m
    input_series:
      - {series: 'kafka_network_requestmetrics_totaltimems_bucket{job="shop",instance="a:9095",request="Produce",le="1024.0"}', values: 0+100x9 900x50}
      - {series: 'kafka_network_requestmetrics_totaltimems_bucket{job="shop",instance="a:9095",request="Produce",le="2048.0"}', values: 0+100x60}
      - {series: 'kafka_network_requestmetrics_totaltimems_bucket{job="shop",instance="a:9095",request="Produce",le="+Inf"}', values: 0+100x60}
    alert_rule_test:
      - {alertname: YeoulProduceIsSlow, eval_time: 19m}
      - alertname: YeoulProduceIsSlow
        eval_time: 20m
        exp_alerts:
          - exp_labels: {severity: warning, job: shop, instance: "a:9095"}
            exp_annotations:
              summary: "More than 1 % of the writes to a:9095 take over a second"
              description: "The broker logs each slow request with its longest phase."

  - interval: 1m
    input_series:
      - {series: 'yeoul_partitions_with_hanging_transactions{job="shop",instance="a:9095"}', values: 0x9 2x50}
      - {series: 'yeoul_partitions_with_hanging_transactions{job="shop",instance="b:9095"}', values: 0x9 1x50}
    alert_rule_test:
      - {alertname: YeoulHangingTransaction, eval_time: 14m}
      - alertname: YeoulHangingTransaction
        eval_time: 15m
        exp_alerts:
          - exp_labels: {severity: critical, job: shop}
            exp_annotations:
              summary: "A transaction blocks 3 partitions of shop"
              description: "Consumers with read_committed cannot continue. The log of the broker contains the command that aborts the transaction."

  - interval: 1m
    input_series:
      - {series: 'yeoul_consumergroup_lag_seconds{job="shop",instance="a:9095",consumergroup="billing",topic="orders",partition="0"}', values: 30x9 1000x50}
      - {series: 'yeoul_consumergroup_lag_seconds{job="shop",instance="a:9095",consumergroup="billing",topic="orders",partition="1"}', values: 0x60}
    alert_rule_test:
      - {alertname: YeoulGroupIsBehind, eval_time: 24m}
      - alertname: YeoulGroupIsBehind
        eval_time: 25m
        exp_alerts:
          - exp_labels: {severity: warning, job: shop, consumergroup: billing, topic: orders}
            exp_annotations:
              summary: "Group billing is more than 15 minutes behind in orders"
              description: "The page of the group in the console shows the cause."

  - interval: 1m
    input_series:
      - {series: 'kafka_consumergroup_current_offset{job="shop",instance="a:9095",consumergroup="billing",topic="orders",partition="0"}', values: 100x60}
      - {series: 'kafka_log_log_logstartoffset{job="shop",instance="a:9095",topic="orders",partition="0"}', values: 100x9 101x50}
      - {series: 'kafka_log_log_logstartoffset{job="shop",instance="b:9095",topic="orders",partition="0"}', values: 0x60}
    alert_rule_test:
      - {alertname: YeoulGroupLostMessages, eval_time: 14m}
      - alertname: YeoulGroupLostMessages
        eval_time: 15m
        exp_alerts:
          - exp_labels: {severity: critical, job: shop, consumergroup: billing, topic: orders}
            exp_annotations:
              summary: "Topic orders deleted messages that group billing has not read"
              description: "Increase the retention of the topic, or make the group faster. Delete the group if no application uses it."

  - interval: 1m
    input_series:
      - {series: 'yeoul_tls_certificate_expiry_timestamp_seconds{job="shop",instance="a:9095",listener="SSL"}', values: 1210170x60}
    alert_rule_test:
      - {alertname: YeoulCertificateExpires, eval_time: 9m}
      - alertname: YeoulCertificateExpires
        eval_time: 10m
        exp_alerts:
          - exp_labels: {severity: warning, job: shop, instance: "a:9095", listener: SSL}
            exp_annotations:
              summary: "The certificate of listener SSL of a:9095 expires within 14 days"
              description: "Renew the certificate. Clients cannot connect after it has expired."

  - interval: 1m
    input_series:
      - {series: 'yeoul_audit_failing{job="shop",instance="a:9095"}', values: 0x9 1x50}
    alert_rule_test:
      - {alertname: YeoulAuditTrailFails, eval_time: 10m}
      - alertname: YeoulAuditTrailFails
        eval_time: 11m
        exp_alerts:
          - exp_labels: {severity: critical, job: shop, instance: "a:9095"}
            exp_annotations:
              summary: "a:9095 cannot write its audit trail"
              description: "Check the free space and the permissions of yeoul.audit.file."

  - interval: 1m
    input_series:
      - {series: 'process_open_fds{job="shop",instance="a:9095"}', values: 80x9 81x50}
      - {series: 'process_max_fds{job="shop",instance="a:9095"}', values: 100x60}
      - {series: 'yeoul_build_info{job="shop",instance="a:9095",version="1"}', values: 1x60}
    alert_rule_test:
      - {alertname: YeoulTooManyOpenFiles, eval_time: 14m}
      - alertname: YeoulTooManyOpenFiles
        eval_time: 15m
        exp_alerts:
          - exp_labels: {severity: warning, job: shop, instance: "a:9095"}
            exp_annotations:
              summary: "a:9095 uses more than 80 % of its file descriptors"
              description: "Raise the limit (LimitNOFILE in systemd), or find the client that leaks connections."

  - interval: 1m
    input_series:
      - {series: 'yeoul_budget_exhaustions_total{job="shop",instance="a:9095",budget="request_bytes"}', values: 0x9 3x50}
    alert_rule_test:
      - {alertname: YeoulBudgetExhausted, eval_time: 9m}
      - alertname: YeoulBudgetExhausted
        eval_time: 11m
        exp_alerts:
          - exp_labels: {severity: warning, job: shop, instance: "a:9095", budget: request_bytes}
            exp_annotations:
              summary: "Clients have exhausted the budget request_bytes of a:9095"
              description: "The log and the console name the client that holds most of it."

  - interval: 1m
    input_series:
      - {series: 'yeoul_state_rejections_total{job="shop",instance="a:9095",table="groups"}', values: 0x9 3x50}
    alert_rule_test:
      - {alertname: YeoulStateRejected, eval_time: 9m}
      - alertname: YeoulStateRejected
        eval_time: 11m
        exp_alerts:
          - exp_labels: {severity: warning, job: shop, instance: "a:9095", table: groups}
            exp_annotations:
              summary: "The table groups of a:9095 rejects new state of a client"
              description: "The log names the principal, and the setting that raises the limit."

  - interval: 1m
    input_series:
      - series: 'yeoul_group_id_collision{job="shop",instance="a:9095",consumergroup="g",rule="E",evidence="They differ.",first="billing",second="audit"}'
        values: _x5 1x50
    alert_rule_test:
      - {alertname: YeoulGroupIdCollision, eval_time: 4m}
      - alertname: YeoulGroupIdCollision
        eval_time: 6m
        exp_alerts:
          - exp_labels: {severity: warning, job: shop, instance: "a:9095", consumergroup: g, rule: E, evidence: They differ., first: billing, second: audit}
            exp_annotations:
              summary: "billing and audit share the group g"
              description: "They differ. Give the second its own group.id. `yeoul consumer-groups --describe` prints the commands."

  - interval: 1m
    input_series:
      - {series: 'yeoul_disk_hanging{job="shop",instance="a:9095"}', values: 0x9 1x50}
    alert_rule_test:
      - {alertname: YeoulDiskHangs, eval_time: 9m}
      - alertname: YeoulDiskHangs
        eval_time: 10m
        exp_alerts:
          - exp_labels: {severity: critical, job: shop, instance: "a:9095"}
            exp_annotations:
              summary: "A disk of a:9095 hangs"
              description: "The node gives up its partitions, and returns when the disk works again. Check the disk and the kernel's log."

  - interval: 1m
    input_series:
      - {series: 'yeoul_broker_isolated{job="shop",instance="a:9095"}', values: 0x9 1x50}
    alert_rule_test:
      - {alertname: YeoulBrokerIsolated, eval_time: 10m}
      - alertname: YeoulBrokerIsolated
        eval_time: 11m
        exp_alerts:
          - exp_labels: {severity: critical, job: shop, instance: "a:9095"}
            exp_annotations:
              summary: "a:9095 reaches no controller and no follower"
              description: "It rejects reads and writes of partitions that can have another leader. Check its network, and whether the other nodes run."

  - interval: 1m
    input_series:
      - {series: 'yeoul_lost_partitions{job="shop",instance="a:9095"}', values: 0x9 2x50}
    alert_rule_test:
      - {alertname: YeoulPartitionsLost, eval_time: 9m}
      - alertname: YeoulPartitionsLost
        eval_time: 10m
        exp_alerts:
          - exp_labels: {severity: critical, job: shop}
            exp_annotations:
              summary: "2 partitions of shop have lost all their replicas"
              description: "Repair the disks, or accept the loss. `yeoul status` prints the command that brings a partition back empty."

  - interval: 1m
    input_series:
      - {series: 'yeoul_replicas_keeping_records{job="shop",instance="a:9095"}', values: 0x9 2x50}
    alert_rule_test:
      - {alertname: YeoulLeaderLacksRecords, eval_time: 10m}
      - alertname: YeoulLeaderLacksRecords
        eval_time: 11m
        exp_alerts:
          - exp_labels: {severity: critical, job: shop, instance: "a:9095"}
            exp_annotations:
              summary: "a:9095 has committed records that their leader lacks"
              description: "The follower may truncate them after 10 minutes. `yeoul status` names a partition and the next step."

  - interval: 1m
    input_series:
      - {series: 'yeoul_saved_truncations{job="shop",instance="a:9095"}', values: 0x9 2x50}
    alert_rule_test:
      - {alertname: YeoulRecordsTruncated, eval_time: 9m}
      - alertname: YeoulRecordsTruncated
        eval_time: 10m
        exp_alerts:
          - exp_labels: {severity: warning, job: shop, instance: "a:9095"}
            exp_annotations:
              summary: "a:9095 has truncated committed records"
              description: "It keeps a copy for 7 days. `yeoul status` names the directory."

  - interval: 1m
    input_series:
      - {series: 'yeoul_slow_followers{job="shop",instance="a:9095"}', values: 0x9 2x50}
    alert_rule_test:
      - {alertname: YeoulFollowerIsSlow, eval_time: 10m}
      - alertname: YeoulFollowerIsSlow
        eval_time: 11m
        exp_alerts:
          - exp_labels: {severity: warning, job: shop}
            exp_annotations:
              summary: "2 replicas of shop are too slow to stay in sync"
              description: "`yeoul status` names their broker. Check its disks and its network."

  - interval: 1m
    input_series:
      - {series: 'yeoul_leader_moves_total{job="shop",instance="a:9095",reason="unfit"}', values: 0x9 2x50}
    alert_rule_test:
      - {alertname: YeoulLeaderReplaced, eval_time: 9m}
      - alertname: YeoulLeaderReplaced
        eval_time: 10m
        exp_alerts:
          - exp_labels: {severity: warning, job: shop, reason: unfit}
            exp_annotations:
              summary: "Replicas of shop have replaced a leader: unfit"
              description: "`yeoul status` names the former leader. Check its disks and its network."

  - interval: 1m
    input_series:
      - {series: 'yeoul_controller_recovering{job="shop",instance="a:9095"}', values: 0x9 1x50}
      - {series: 'kafka_server_kafkaserver_brokerstate{job="shop",instance="a:9095"}', values: 3x9 1x5 3x45}
    alert_rule_test:
      - {alertname: YeoulNodeWaitsForControllers, eval_time: 19m}
      - alertname: YeoulNodeWaitsForControllers
        eval_time: 20m
        exp_alerts:
          - exp_labels: {severity: warning, job: shop, instance: "a:9095"}
            exp_annotations:
              summary: "a:9095 has not completed its start after 10 minutes"
              description: "It probably waits for controllers, and its log names them. A controller with an empty disk does not vote meanwhile."

  - interval: 1m
    input_series:
      - {series: 'yeoul_damaged_replicas{job="shop",instance="a:9095"}', values: 0x9 1x50}
    alert_rule_test:
      - {alertname: YeoulReplicaIsDamaged, eval_time: 14m}
      - alertname: YeoulReplicaIsDamaged
        eval_time: 15m
        exp_alerts:
          - exp_labels: {severity: critical, job: shop, instance: "a:9095"}
            exp_annotations:
              summary: "a:9095 has damaged records that wait for their repair"
              description: "`yeoul scrub --status` says what the repair waits for."

  - interval: 1m
    input_series:
      - {series: 'yeoul_irreparable_replicas{job="shop",instance="a:9095"}', values: 0x9 1x50}
    alert_rule_test:
      - {alertname: YeoulRecordsAreIrreparable, eval_time: 9m}
      - alertname: YeoulRecordsAreIrreparable
        eval_time: 10m
        exp_alerts:
          - exp_labels: {severity: critical, job: shop, instance: "a:9095"}
            exp_annotations:
              summary: "a:9095 has damaged records that no replica can repair"
              description: "Consumers stop there. `yeoul scrub --status` names the offsets and the next step."

  - interval: 1m
    input_series:
      - {series: 'yeoul_repaired_replicas{job="shop",instance="a:9095"}', values: 0x9 1x50}
    alert_rule_test:
      - {alertname: YeoulRecordsWereDamaged, eval_time: 9m}
      - alertname: YeoulRecordsWereDamaged
        eval_time: 10m
        exp_alerts:
          - exp_labels: {severity: warning, job: shop, instance: "a:9095"}
            exp_annotations:
              summary: "a:9095 had damaged records during the last day"
              description: "Check its disks, and run `yeoul scrub`."

  - interval: 1m
    input_series:
      - {series: 'yeoul_unusable_leaders{job="shop",instance="a:9095"}', values: 0x9 1x50}
    alert_rule_test:
      - {alertname: YeoulLeaderCannotOpenLog, eval_time: 14m}
      - alertname: YeoulLeaderCannotOpenLog
        eval_time: 15m
        exp_alerts:
          - exp_labels: {severity: critical, job: shop, instance: "a:9095"}
            exp_annotations:
              summary: "a:9095 cannot open the files of a partition that it leads"
              description: "Clients of this partition fail. The log of the broker names the files and the remedy."

  - interval: 1m
    input_series:
      - {series: 'yeoul_controller_observing{job="shop",instance="a:9095"}', values: 0x9 1x50}
    alert_rule_test:
      - {alertname: YeoulControllerIsNoVoter, eval_time: 14m}
      - alertname: YeoulControllerIsNoVoter
        eval_time: 15m
        exp_alerts:
          - exp_labels: {severity: warning, job: shop, instance: "a:9095"}
            exp_annotations:
              summary: "a:9095 is a controller, but no voter"
              description: "It cannot take over from a failed controller. `yeoul status` says how to add it."

  - interval: 1m
    input_series:
      - {series: 'yeoul_witness_state{job="shop",instance="a:9095",state="away"}', values: 0x9 1x50}
    alert_rule_test:
      - {alertname: YeoulWitnessAway, eval_time: 14m}
      - alertname: YeoulWitnessAway
        eval_time: 15m
        exp_alerts:
          - exp_labels: {severity: warning, job: shop}
            exp_annotations:
              summary: "The witness of shop is away"
              description: "Without it, the absence of one broker stops writes with acks=all. Start the witness, or read its log."

  - interval: 1m
    input_series:
      - {series: 'yeoul_witness_room_bytes{job="shop",instance="a:9095"}', values: 9x9 0x50}
    alert_rule_test:
      - {alertname: YeoulWitnessFull, eval_time: 10m}
      - alertname: YeoulWitnessFull
        eval_time: 11m
        exp_alerts:
          - exp_labels: {severity: critical, job: shop}
            exp_annotations:
              summary: "The witness of shop is full"
              description: "Writes with acks=all fail while a broker is away. Start that broker, or give the witness more disk space."

  - interval: 1m
    input_series:
      - {series: 'yeoul_witness_lasts_seconds{job="shop",instance="a:9095"}', values: 9000x9 3000x50}
    alert_rule_test:
      - {alertname: YeoulWitnessFills, eval_time: 14m}
      - alertname: YeoulWitnessFills
        eval_time: 15m
        exp_alerts:
          - exp_labels: {severity: warning, job: shop}
            exp_annotations:
              summary: "The disk of the witness of shop lasts less than an hour"
              description: "A longer absence of a broker stops writes with acks=all. Give the witness more disk space."

  - interval: 1m
    input_series:
      - {series: 'yeoul_tier_failing{job="shop",instance="a:9095"}', values: 0x9 1x50}
    alert_rule_test:
      - {alertname: YeoulTierFails, eval_time: 14m}
      - alertname: YeoulTierFails
        eval_time: 15m
        exp_alerts:
          - exp_labels: {severity: critical, job: shop, instance: "a:9095"}
            exp_annotations:
              summary: "a:9095 cannot use its object store"
              description: "Uploads and backups wait, and old records can be unreadable. `yeoul status` names the error."

  - interval: 1m
    input_series:
      - {series: 'yeoul_tier_oldest_waiting_segment_seconds{job="shop",instance="a:9095"}', values: 60x9 1900x50}
    alert_rule_test:
      - {alertname: YeoulTierUploadsLate, eval_time: 14m}
      - alertname: YeoulTierUploadsLate
        eval_time: 15m
        exp_alerts:
          - exp_labels: {severity: warning, job: shop, instance: "a:9095"}
            exp_annotations:
              summary: "A segment on a:9095 has waited more than 30 minutes for its upload"
              description: "The local disks fill meanwhile. Check `yeoul status`, and the bandwidth to the store."

  - interval: 1m
    input_series:
      - {series: 'yeoul_erasure_oldest_pending_seconds{job="shop",instance="a:9095"}', values: 600x9 90000x50}
    alert_rule_test:
      - {alertname: YeoulErasurePending, eval_time: 14m}
      - alertname: YeoulErasurePending
        eval_time: 15m
        exp_alerts:
          - exp_labels: {severity: warning, job: shop}
            exp_annotations:
              summary: "An erasure in shop has been pending for more than a day"
              description: "Copies of its records can still exist. The page Erasures of the console names the node or table that it waits for."

  - interval: 1m
    input_series:
      - {series: 'yeoul_job_last_success_timestamp_seconds{job="shop",instance="a:9095",job_name="retention"}', values: 0x70}
      - {series: 'yeoul_job_last_success_timestamp_seconds{job="shop",instance="a:9095",job_name="token-expiry"}', values: 0x70}
      - {series: 'yeoul_job_last_success_timestamp_seconds{job="shop",instance="a:9095",job_name="health-check"}', values: 0+60x70}
      - {series: 'yeoul_uptime_seconds{job="shop",instance="a:9095"}', values: 0+60x70}
    alert_rule_test:
      - {alertname: YeoulJobStalls, eval_time: 65m}
      - alertname: YeoulJobStalls
        eval_time: 66m
        exp_alerts:
          - exp_labels: {severity: warning, job: shop, instance: "a:9095", job_name: retention}
            exp_annotations:
              summary: "The job retention of a:9095 has had no success for an hour"
              description: "Look for its error in the log of the node. docs/reference/metrics.md explains each job."

  - interval: 1m
    input_series:
      - {series: 'yeoul_backup_lag_seconds{job="shop",instance="a:9095"}', values: 600x9 601x50}
    alert_rule_test:
      - {alertname: YeoulBackupLate, eval_time: 14m}
      - alertname: YeoulBackupLate
        eval_time: 15m
        exp_alerts:
          - exp_labels: {severity: warning, job: shop, instance: "a:9095"}
            exp_annotations:
              summary: "The backup of a:9095 is more than 10 minutes old"
              description: "A loss of all disks would lose the newer records. `yeoul status` names the topic, and any error of the store."

  - interval: 1m
    input_series:
      - {series: 'yeoul_backup_unknown_partitions{job="shop",instance="a:9095"}', values: 0x9 1x50}
    alert_rule_test:
      - {alertname: YeoulBackupAgeUnknown, eval_time: 24m}
      - alertname: YeoulBackupAgeUnknown
        eval_time: 25m
        exp_alerts:
          - exp_labels: {severity: warning, job: shop, instance: "a:9095"}
            exp_annotations:
              summary: "a:9095 does not know the age of its backup"
              description: "A partition waits for the store, loads its copy, or has not finished its first copy. Run `yeoul status`."

  - interval: 1m
    input_series:
      - {series: 'yeoul_backup_point_age_seconds{job="shop",instance="a:9095"}', values: 300x9 301x50}
    alert_rule_test:
      - {alertname: YeoulRestorePointLate, eval_time: 10m}
      - alertname: YeoulRestorePointLate
        eval_time: 11m
        exp_alerts:
          - exp_labels: {severity: warning, job: shop}
            exp_annotations:
              summary: "The restore point of shop is more than 5 minutes old"
              description: "A restore would return to that time. `yeoul backup` names the partition that delays the next point."

  - interval: 1m
    input_series:
      - {series: 'yeoul_backup_point_partial{job="shop",instance="a:9095"}', values: 0x9 1x50}
    alert_rule_test:
      - {alertname: YeoulRestorePointPartial, eval_time: 24m}
      - alertname: YeoulRestorePointPartial
        eval_time: 25m
        exp_alerts:
          - exp_labels: {severity: warning, job: shop}
            exp_annotations:
              summary: "The restore point of shop omits a partition"
              description: "A restore cannot reach one moment, so applications could repeat or skip work. `yeoul backup` names the partition."

  - interval: 1m
    input_series:
      - {series: 'yeoul_backup_lag_seconds{job="shop",instance="b:9095"}', values: 0x60}
      - {series: 'yeoul_backup_point_age_seconds{job="shop",instance="a:9095"}', values: 20x9 stale}
    alert_rule_test:
      - {alertname: YeoulRestorePointUnknown, eval_time: 24m}
      - alertname: YeoulRestorePointUnknown
        eval_time: 25m
        exp_alerts:
          - exp_labels: {severity: warning, job: shop}
            exp_annotations:
              summary: "No broker of shop knows the age of the restore point"
              description: "The store has no restore point, or fails, or an older broker runs. Run `yeoul backup`."

  - interval: 1m
    input_series:
      - {series: 'yeoul_taken_over{job="shop",instance="a:9095"}', values: 0x9 1x50}
    alert_rule_test:
      - {alertname: YeoulTakenOver, eval_time: 14m}
      - alertname: YeoulTakenOver
        eval_time: 15m
        exp_alerts:
          - exp_labels: {severity: warning, job: shop}
            exp_annotations:
              summary: "One machine has taken over shop"
              description: "New records have a single copy. Start the other machine with `yeoul server FILE --replace`."

  - interval: 1m
    input_series:
      - {series: 'yeoul_get_lost_indexes{job="shop",instance="a:9095"}', values: 0x9 1x50}
    alert_rule_test:
      - {alertname: YeoulLookupIndexLost, eval_time: 10m}
      - alertname: YeoulLookupIndexLost
        eval_time: 11m
        exp_alerts:
          - exp_labels: {severity: warning, job: shop, instance: "a:9095"}
            exp_annotations:
              summary: "a:9095 has no memory for the index of a topic's keys"
              description: "Lookups and puts fail while it leads the topic. `yeoul status` names the topic. Raise yeoul.get.bytes.max."

  - interval: 1m
    input_series:
      - {series: 'yeoul_get_lookups_total{result="unavailable",job="shop",instance="a:9095"}', values: 0x9 1+1x50}
    alert_rule_test:
      - {alertname: YeoulLookupsFail, eval_time: 14m}
      - alertname: YeoulLookupsFail
        eval_time: 15m
        exp_alerts:
          - exp_labels: {severity: warning, job: shop, instance: "a:9095", result: unavailable}
            exp_annotations:
              summary: "Lookups of keys fail on a:9095"
              description: "`yeoul get TOPIC KEY` prints the reason."

  # A refusal is a decision, so broker c has no alert.
  - interval: 1m
    input_series:
      - {series: 'yeoul_put_requests_total{result="unavailable",job="shop",instance="a:9095"}', values: 0x9 1+1x50}
      - {series: 'yeoul_put_requests_total{result="unknown",job="shop",instance="b:9095"}', values: 0x9 1+1x50}
      - {series: 'yeoul_put_requests_total{result="refused",job="shop",instance="c:9095"}', values: 0x9 1+1x50}
    alert_rule_test:
      - {alertname: YeoulPutsFail, eval_time: 14m}
      - alertname: YeoulPutsFail
        eval_time: 15m
        exp_alerts:
          - exp_labels: {severity: warning, job: shop, instance: "a:9095"}
            exp_annotations:
              summary: "Puts fail on a:9095"
              description: "Clients get no decision, and must repeat their puts with the same keys. Their errors have the reason. Run `yeoul status`."
          - exp_labels: {severity: warning, job: shop, instance: "b:9095"}
            exp_annotations:
              summary: "Puts fail on b:9095"
              description: "Clients get no decision, and must repeat their puts with the same keys. Their errors have the reason. Run `yeoul status`."

  - interval: 1m
    input_series:
      - {series: 'up{job="lake",instance="a:8181"}', values: 1x9 0x50}
      - {series: 'yeoul_lake_ready{job="lake",instance="a:8181"}', values: 1x9 stale}
    alert_rule_test:
      - {alertname: YeoulLakeDown, eval_time: 11m}
      - alertname: YeoulLakeDown
        eval_time: 12m
        exp_alerts:
          - exp_labels: {severity: warning, job: lake, instance: "a:8181"}
            exp_annotations:
              summary: "The lake at a:8181 does not answer"
              description: "Check whether the process runs, and read its log."

  - interval: 1m
    input_series:
      - {series: 'yeoul_lake_discovery_problems{job="lake",instance="a:8181"}', values: 0x9 1x50}
    alert_rule_test:
      - {alertname: YeoulLakeMissesTopics, eval_time: 14m}
      - alertname: YeoulLakeMissesTopics
        eval_time: 15m
        exp_alerts:
          - exp_labels: {severity: warning, job: lake, instance: "a:8181"}
            exp_annotations:
              summary: "The lake at a:8181 cannot read topics or settings, or reach another lake process"
              description: "Its log has the reason."

  - interval: 1m
    input_series:
      - {series: 'yeoul_lake_failing_tables{job="lake",instance="a:8181"}', values: 0x9 1x50}
    alert_rule_test:
      - {alertname: YeoulLakeTablesFail, eval_time: 14m}
      - alertname: YeoulLakeTablesFail
        eval_time: 15m
        exp_alerts:
          - exp_labels: {severity: warning, job: lake, instance: "a:8181"}
            exp_annotations:
              summary: "Tables of the lake at a:8181 get no new rows, or have a loss"
              description: "Its log names the topics and the reasons."

  - interval: 1m
    input_series:
      - {series: 'yeoul_lake_table_age_seconds{job="lake",instance="a:8181"}', values: 0x9 601x50}
    alert_rule_test:
      - {alertname: YeoulLakeBehind, eval_time: 39m}
      - alertname: YeoulLakeBehind
        eval_time: 40m
        exp_alerts:
          - exp_labels: {severity: warning, job: lake, instance: "a:8181"}
            exp_annotations:
              summary: "A table of the lake at a:8181 lacks records"
              description: "A backfill runs, or the lake or its storage is too slow. `yeoul lag yeoul-lake` shows the topics."

  - interval: 1m
    input_series:
      - {series: 'up{job="views",instance="a:8183"}', values: 1x9 0x50}
      - {series: 'yeoul_views_standby{job="views",instance="a:8183"}', values: 0x9 stale}
    alert_rule_test:
      - {alertname: YeoulViewsDown, eval_time: 11m}
      - alertname: YeoulViewsDown
        eval_time: 12m
        exp_alerts:
          - exp_labels: {severity: warning, job: views, instance: "a:8183"}
            exp_annotations:
              summary: "The runner of views at a:8183 does not answer"
              description: "Check whether the process runs, and read its log."

  - interval: 1m
    input_series:
      - {series: 'yeoul_views_standby{job="views",instance="a:8183"}', values: 0x60}
      - {series: 'yeoul_views_age_seconds{job="views",instance="a:8183"}', values: 1x9 61x50}
      - {series: 'yeoul_views_standby{job="views",instance="b:8183"}', values: 1x9 0x50}
      - {series: 'yeoul_views_standby{job="views",instance="c:8183"}', values: 1x60}
    alert_rule_test:
      - {alertname: YeoulViewsOld, eval_time: 14m}
      - alertname: YeoulViewsOld
        eval_time: 15m
        exp_alerts:
          - exp_labels: {severity: warning, job: views, instance: "a:8183"}
            exp_annotations:
              summary: "The views of the runner at a:8183 are not current"
              description: "Their lookups can fail. `yeoul status` names the cause."
          - exp_labels: {severity: warning, job: views, instance: "b:8183"}
            exp_annotations:
              summary: "The views of the runner at b:8183 are not current"
              description: "Their lookups can fail. `yeoul status` names the cause."
