# Prometheus alerting rules, each with a remedy. They expect a job named "millrace" that scrapes all nodes: see
# "Monitoring" in README.md. After a change, run: promtool check rules alerts.yml
groups:
  - name: millrace
    rules:
      - alert: MillraceNodeDown
        expr: up{job="millrace"} == 0
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} is down."
          description: >-
            Restart the node; the end of its log shows why it stopped. Until then the cluster may not tolerate another
            failure: see `millrace cluster health`.
      - alert: MillraceNodeNotReady
        expr: millrace_ready == 0
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} is running but not ready."
          description: >-
            The node's /readyz and `millrace cluster health` give the reason. If other brokers can't reach it, check its
            advertised.listeners, DNS and firewalls. If a data event loop has stalled, restart it.
      - alert: MillraceNoActiveController
        expr: (sum(millrace_controller_active) or vector(0)) < 1
        for: 30s
        labels: { severity: critical }
        annotations:
          summary: "There is no active controller: leader failover and metadata changes are unavailable."
          description: >-
            Start controllers until a majority of the voters is running. `millrace quorum status` lists the voters and
            explains why no leader is elected.
      - alert: MillraceControllerUnreachable
        expr: max by (voter) (millrace_quorum_voter_last_contact_seconds) > 30
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: "The quorum leader has lost contact with controller {{ $labels.voter }}."
          description: >-
            See `millrace cluster health`. Start the controller or fix its network. If its disk or machine is
            permanently lost, format a new one with --no-initial-controllers, start it with the same node.id, and run
            `millrace quorum add-voter ID@HOST:PORT`, which replaces the old voter.
      - alert: MillraceVoterDirectoryChanged
        expr: max by (voter) (millrace_quorum_voter_directory_mismatch) > 0
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: "Controller {{ $labels.voter }} has a different directory ID than the registered voter and can't vote."
          description: >-
            If its disk was replaced, run `millrace quorum add-voter ID@HOST:PORT`; `millrace cluster health` prints the
            exact command. Otherwise check that the correct disk is mounted.
      - alert: MillraceEvenNumberOfVoters
        expr: max(millrace_quorum_voters) % 2 == 0
        for: 30m
        labels: { severity: warning }
        annotations:
          summary: "The quorum has an even number of voters, which tolerates no more failures than one voter fewer."
          description: >-
            Add a voter with `millrace quorum add-voter`, or remove one with `millrace quorum remove-voter`.
      - alert: MillracePartitionsOffline
        expr: max(millrace_cluster_offline_partitions) > 0
        for: 30s
        labels: { severity: critical }
        annotations:
          summary: "{{ $value }} partitions have no leader and can't be read or written."
          description: >-
            `millrace topic list --offline` lists them, and `millrace topic describe` shows which broker each one is
            waiting for. Start that broker.
      - alert: MillracePartitionsUnderMinISR
        expr: max(millrace_cluster_under_min_isr_partitions) > 0
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "{{ $value }} partitions are below min.insync.replicas and reject acks=all writes."
          description: >-
            Start the brokers that `millrace cluster health` reports as down. If all are running, list the partitions
            with `millrace topic list --under-min-isr`, and check the logs of their brokers for replication errors.
      - alert: MillracePartitionsUnderReplicated
        expr: max(millrace_cluster_under_replicated_partitions) > 0
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: "{{ $value }} partitions are under-replicated."
          description: >-
            Start the brokers that are down. If one is permanently lost, move its replicas with `millrace partition
            reassign --drain`. If all are running, find the lagging follower with `millrace_follower_lag_seconds`.
      - alert: MillraceISRFlapping
        expr: rate(millrace_isr_shrinks_total[5m]) > 0 and rate(millrace_isr_expansions_total[5m]) > 0
        for: 30m
        labels: { severity: warning }
        annotations:
          summary: "Followers of {{ $labels.instance }} keep leaving and rejoining the ISR."
          description: >-
            This is expected during a rolling restart. Otherwise find the follower with `millrace_follower_lag_seconds`,
            and check its network, CPU usage and `millrace_log_flush_duration_seconds`.
      - alert: MillraceUncleanElection
        expr: sum(increase(millrace_elections_total{reason="unclean"}[15m])) > 0
        labels: { severity: critical }
        annotations:
          summary: "An unclean leader election occurred; committed records may be lost."
          description: >-
            The active controller's log lists the partitions and the first offset that may be lost. Resend the affected
            records. Set `unclean.leader.election.enable=false` to wait for an eligible replica instead.
      - alert: MillraceLogDirectoryUnusable
        expr: millrace_log_directory_usable == 0
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.instance }} can't write to {{ $labels.path }}."
          description: >-
            The disk is full or has failed; `millrace cluster` shows which. The broker resumes automatically when space
            is freed or the disk works again. If the disk is broken, replace it and restart the broker.
      - alert: MillraceDiskFillingUp
        expr: millrace_log_directory_time_to_full_seconds < 86400
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.path }} on {{ $labels.instance }} will be full in {{ $value | humanizeDuration }}."
          description: >-
            `millrace topic describe --size` and the metric `millrace_topic_size_bytes` show the largest topics. Lower
            their `retention.bytes` or `retention.ms`, or add brokers or disks.
      - alert: MillraceSlowDisk
        expr: histogram_quantile(0.99, rate(millrace_log_flush_duration_seconds_bucket[5m])) > 0.5
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: "The p99 fsync time of {{ $labels.path }} on {{ $labels.instance }} is {{ $value | humanizeDuration }}."
          description: >-
            Producers wait for fsync. Check the disk's health, its IOPS limit and other processes that use it, or move
            partitions away with `millrace partition reassign`.
      - alert: MillraceCompactionFailing
        expr: increase(millrace_log_compactions_total{result="failure"}[30m]) > 0
        for: 1h
        labels: { severity: warning }
        annotations:
          summary: "Log compaction keeps failing on {{ $labels.instance }}."
          description: The broker's log has the partitions and the error. Check the disk and its free space.
      - alert: MillraceConsumerGroupLag
        expr: max by (group, topic) (millrace_group_lag_seconds) > 600
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "Group {{ $labels.group }} lags by {{ $value | humanizeDuration }} in {{ $labels.topic }}."
          description: >-
            `millrace group describe {{ $labels.group }}` shows the assignment. Add consumers, or find out why a
            partition is stuck. Delete an unused group with `millrace group delete`.
      - alert: MillraceShareGroupBlocked
        expr: sum by (reason) (millrace_share_groups_blocked) > 0
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "{{ $value }} share groups are blocked: {{ $labels.reason }}."
          description: >-
            `millrace cluster` lists the groups, and `millrace group describe GROUP` shows the remedy for each
            partition.
      - alert: MillraceLimitReached
        expr: sum by (instance, setting) (increase(millrace_limit_rejections_total[10m])) > 0
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} is rejecting requests because it has reached {{ $labels.setting }}."
          description: >-
            `millrace cluster health` and the node's log name the principal. Delete unused resources, or raise the
            setting.
      - alert: MillraceSlowWrites
        expr: >-
          histogram_quantile(0.99, sum by (le) (rate(millrace_request_duration_seconds_bucket{method=~".*Produce"}[5m]))) > 1
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "The p99 produce latency is {{ $value | humanizeDuration }}."
          description: >-
            The brokers log slow requests with their client and trace ID. Compare the brokers' disks, CPU usage and
            `millrace_event_loop_delay_seconds`. `millrace topic hot` shows the busiest partitions.
      - alert: MillraceMemoryExhausted
        expr: millrace_memory_pool_exhausted_seconds > 120
        labels: { severity: warning }
        annotations:
          summary: "The memory pool {{ $labels.pool }} on {{ $labels.instance }} has been exhausted for {{ $value | humanizeDuration }}."
          description: >-
            `millrace cluster health` shows the client address that uses the most memory, and the pool's setting. Stop
            or throttle that client, or raise the setting.
      - alert: MillraceConnectionsEvicted
        expr: rate(millrace_memory_pool_evictions_total[5m]) > 0
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} keeps closing connections to free memory in the pool {{ $labels.pool }}."
          description: >-
            The node logs the address of each evicted connection and the pool's setting. Stop that client, or raise the
            setting.
      - alert: MillraceCertificateExpiring
        expr: millrace_certificate_expiry_timestamp_seconds - time() < 14 * 86400
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.path }} on {{ $labels.instance }} expires in {{ $value | humanizeDuration }}."
          description: Replace the file; the node reloads it without a restart.
      - alert: MillraceErrorsLogged
        expr: sum by (instance) (increase(millrace_log_messages_total{level=~"error|critical"}[10m])) > 0
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} has logged errors."
          description: Check the ERROR and CRITICAL messages in its log.
