# Alerting rules for Prometheus; each says what to do. They expect that all nodes are scraped by a job called
# "millrace": see "Watching a cluster" in README.md. After a change: promtool check rules alerts.yml
groups:
  - name: millrace
    rules:
      - alert: MillraceNodeDown
        expr: up{job="millrace"} == 0
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} does not answer."
          description: >-
            Start the node again; the end of its log says why it has stopped. Until then the cluster goes on without it,
            and may not survive the loss of another one: see `millrace cluster health`.
      - alert: MillraceNodeNotReady
        expr: millrace_ready == 0
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} runs, but is not ready."
          description: >-
            The node's /readyz and `millrace cluster health` give the reason. If other brokers can't reach it, check its
            advertised.listeners, DNS and firewalls; if a data event loop has stalled, restart it.
      - alert: MillraceNoActiveController
        expr: (sum(millrace_controller_active) or vector(0)) < 1
        for: 30s
        labels: { severity: critical }
        annotations:
          summary: "No controller is active: leaders of partitions can't be replaced, and nothing can be changed."
          description: >-
            Start controllers until a majority of the quorum's voters runs. `millrace quorum status` names them and says
            what keeps them from electing a leader.
      - alert: MillraceControllerLost
        expr: max by (voter) (millrace_quorum_voter_silence_seconds) > 30
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: "The quorum's leader hears nothing of controller {{ $labels.voter }}."
          description: >-
            `millrace cluster health` says more. Start it, or fix its network. If its disk or machine is gone for good,
            format a new one with --no-initial-controllers, start it with the same node.id, and run
            `millrace quorum add-voter ID@HOST:PORT`, which replaces the old voter.
      - alert: MillraceVoterDirectoryChanged
        expr: max by (voter) (millrace_quorum_voter_directory_mismatch) > 0
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: "Controller {{ $labels.voter }} runs with another directory than the voter of that id, and has no vote."
          description: >-
            If its disk was replaced, run `millrace quorum add-voter ID@HOST:PORT`; `millrace cluster health` prints the
            exact command. Otherwise check that the right disk is mounted.
      - alert: MillraceEvenNumberOfVoters
        expr: max(millrace_quorum_voters) % 2 == 0
        for: 30m
        labels: { severity: warning }
        annotations:
          summary: "The quorum has an even number of voters, and tolerates no more failures than with one fewer."
          description: >-
            Add a voter with `millrace quorum add-voter`, or remove one with `millrace quorum remove-voter`.
      - alert: MillracePartitionsOffline
        expr: max(millrace_cluster_offline_partitions) > 0
        for: 30s
        labels: { severity: critical }
        annotations:
          summary: "{{ $value }} partitions have no leader, and can't be read or written."
          description: >-
            `millrace topic list --offline` names them, and `millrace topic describe` says for which broker each one
            waits: start that one.
      - alert: MillracePartitionsUnderMinISR
        expr: max(millrace_cluster_under_min_isr_partitions) > 0
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "{{ $value }} partitions refuse acks=all writes, as too few replicas are in sync."
          description: >-
            Start the brokers that are down: `millrace cluster health` names them. If all run, `millrace topic list
            --under-min-isr` names the partitions, and the logs of their brokers say what keeps them from catching up.
      - alert: MillracePartitionsUnderReplicated
        expr: max(millrace_cluster_under_replicated_partitions) > 0
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: "{{ $value }} partitions have lacked an in-sync replica for a while."
          description: >-
            Start the brokers that are down, or, if one is gone for good, give its partitions to others with `millrace
            partition reassign --drain`. If all run, see which follower is behind by `millrace_follower_lag_seconds`.
      - alert: MillraceUncleanElection
        expr: sum(increase(millrace_elections_total{reason="unclean"}[15m])) > 0
        labels: { severity: critical }
        annotations:
          summary: "A replica leads that may lack committed records."
          description: >-
            The log of the active controller names the partitions, and from which offset on records may be lost. Have
            their producers send again what they have sent since; `unclean.leader.election.enable=false` rather waits.
      - alert: MillraceLogDirectoryUnusable
        expr: millrace_log_directory_usable == 0
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.instance }} can't write to {{ $labels.path }}."
          description: >-
            The disk is full or has failed: `millrace cluster` says which. Free some space there, and the broker goes on
            by itself. It also reopens a failed directory once the disk works; replace a broken disk, and start the broker again.
      - alert: MillraceDiskFillsUp
        expr: millrace_log_directory_full_in_seconds < 86400
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.path }} of {{ $labels.instance }} will be full in {{ $value | humanizeDuration }}."
          description: >-
            `millrace topic describe --size` and the metric `millrace_topic_size_bytes` tell which topics take the room.
            Keep less of them (`retention.bytes`, `retention.ms`), or add brokers or disks.
      - alert: MillraceGroupBehind
        expr: max by (group, topic) (millrace_group_lag_seconds) > 600
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "Group {{ $labels.group }} is {{ $value | humanizeDuration }} behind in {{ $labels.topic }}."
          description: >-
            `millrace group describe {{ $labels.group }}` shows which members have which partitions. Start more members,
            or look why a partition stands still; a group that nobody needs any more is deleted by `millrace group delete`.
      - alert: MillraceShareGroupBlocked
        expr: sum by (reason) (millrace_share_groups_blocked) > 0
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "{{ $value }} share groups are blocked: {{ $labels.reason }}."
          description: >-
            `millrace cluster` names the groups, and `millrace group describe GROUP` says for each partition what to do.
      - alert: MillraceLimitReached
        expr: sum by (instance, setting) (increase(millrace_limit_refusals_total[10m])) > 0
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} refuses requests because {{ $labels.setting }} is reached."
          description: >-
            `millrace cluster health` and the node's log name the principal. Delete what is unused, or raise the setting.
      - alert: MillraceSlowWrites
        expr: >-
          histogram_quantile(0.99, sum by (le) (rate(millrace_call_duration_seconds_bucket{method=~".*Produce"}[5m]))) > 1
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "One write of a hundred takes {{ $value | humanizeDuration }} or longer."
          description: >-
            Lines "a call took long" in the brokers' logs name clients and trace ids. Compare the brokers' disks, their
            CPU time and `millrace_event_loop_delay_seconds`; `millrace topic hot` shows what is busy.
      - alert: MillraceMemoryExhausted
        expr: millrace_memory_pool_exhausted_seconds > 120
        labels: { severity: warning }
        annotations:
          summary: "The memory pool {{ $labels.pool }} of {{ $labels.instance }} has been exhausted for {{ $value | humanizeDuration }}."
          description: >-
            `millrace cluster health` names the address that holds the most, and the pool's setting. Stop or throttle that
            client, or raise the setting.
      - alert: MillraceConnectionsEvicted
        expr: rate(millrace_memory_pool_evictions_total[5m]) > 0
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} keeps closing connections to free memory of the pool {{ $labels.pool }}."
          description: >-
            Lines "closed a connection to free memory" in its log name the address and the setting. Stop that client, or
            raise the setting.
      - alert: MillraceCertificateExpiring
        expr: millrace_certificate_expiry_timestamp_seconds - time() < 14 * 86400
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.path }} of {{ $labels.instance }} expires in {{ $value | humanizeDuration }}."
          description: Replace the file; the node reloads it without a restart.
      - alert: MillraceErrorsLogged
        expr: sum by (instance) (increase(millrace_log_messages_total{level=~"error|critical"}[10m])) > 0
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} has logged errors."
          description: Read the lines with ERROR and CRITICAL in its log; each says what is wrong.
