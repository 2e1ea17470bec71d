# Prometheus alert rules for MirrorMQ's own metrics. Scrape every broker: see docs/operating/monitoring.md.
# Without a login, the alerts for links, queues and readers still fire, but name none.
groups:
  - name: mirrormq
    rules:
      - alert: MirrorMQBrokerUnreachable
        expr: min by (broker) (mirrormq_broker_up) == 0
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.broker }} is not reached by another broker"
      - alert: MirrorMQTwoClusters
        expr: max by (broker) (mirrormq_broker_in_other_cluster) == 1
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.broker }} belongs to another cluster: keep one cluster, and empty the other's data directories"
      - alert: MirrorMQBrokerSick
        # A recovering broker still leads nothing, and may sit out.
        expr: max by (broker, cause) (mirrormq_broker_health_own_seconds{state=~"sick|recovering"})
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: >-
            {{ $labels.broker }} counts as sick because of its {{ $labels.cause }}: {{ $value | humanizeDuration }}
            {{- with printf "max(mirrormq_broker_health_others_seconds{broker=%q}) > 0" $labels.broker | query }},
            against {{ . | first | value | humanizeDuration }} at the other brokers{{ end }}
      - alert: MirrorMQBrokerStalled
        expr: max by (broker, cause) (mirrormq_broker_health_own_seconds{state="stalled"})
        labels: {severity: critical}
        annotations:
          summary: >-
            {{ $labels.broker }} is stalled because of its {{ $labels.cause }}: {{ $value | humanizeDuration }}
            {{- with printf "max(mirrormq_broker_health_others_seconds{broker=%q}) > 0" $labels.broker | query }},
            against {{ . | first | value | humanizeDuration }} at the other brokers{{ end }}
      - alert: MirrorMQStandbyLags
        expr: min by (standby) (mirrormq_standby_lag_seconds) > 60
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "The standby {{ $labels.standby }} is behind: a promotion would lose more than a minute of messages"
      - alert: MirrorMQNoLeader
        expr: max by (group) (mirrormq_group_leader_known) == 0
        for: 30s
        labels: {severity: critical}
        annotations:
          summary: "Group {{ $labels.group }} has no leader: its publishers and consumers wait"
      - alert: MirrorMQMirrorSilent
        expr: mirrormq_mirror_heard == 0
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.mirror }} has not answered the leader of group {{ $labels.group }} for two minutes"
      - alert: MirrorMQMirrorLags
        expr: mirrormq_mirror_lag_entries > 10000
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.mirror }} lacks {{ $value }} entries of group {{ $labels.group }}"
      - alert: MirrorMQUncleanPromotion
        expr: increase(mirrormq_promotions_unclean_total[15m]) > 0
        labels: {severity: critical}
        annotations:
          summary: "A leader was replaced by a mirror that may have lacked confirmed messages: mirrormq status says which"
      - alert: MirrorMQLeadersChange
        expr: increase(mirrormq_promotions_total[1h]) > 20
        labels: {severity: warning}
        annotations:
          summary: "{{ $value }} changes of leaders in an hour: is the network or a disk slow?"
      - alert: MirrorMQPublishersBlocked
        expr: mirrormq_memory_alarm == 1 or mirrormq_disk_alarm == 1
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} blocks publishers for want of memory or disk space: those of all brokers, unless it is sick and sits out"
      - alert: MirrorMQLinkDown
        expr: max without (instance) (mirrormq_link_up) == 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "The link of {{ $labels.kind }} {{ $labels.name }} in vhost {{ $labels.vhost }} is down: mirrormq status says why"
      - alert: MirrorMQDeadLettersLost
        expr: increase(mirrormq_messages_discarded_total{cause!="no_dead_letter_exchange"}[15m]) > 0
        labels: {severity: critical}
        annotations:
          summary: "Dead letters at {{ $labels.instance }} reach no queue ({{ $labels.cause }}): the page and the log name their queue"
      - alert: MirrorMQQueueDiscards
        # A queue's series begins with its first discarded message, so a new series counts as an increase.
        expr: >
          increase(mirrormq_queue_messages_discarded_total[15m]) > 0
          or (mirrormq_queue_messages_discarded_total unless mirrormq_queue_messages_discarded_total offset 15m)
        labels: {severity: warning}
        annotations:
          summary: "Queue {{ $labels.queue }} in vhost {{ $labels.vhost }} discards messages ({{ $labels.cause }}): see mirrormq queue show"
      - alert: MirrorMQDropsMQTTMessages
        # Clients ask for expiry, and a clean session may end at any time.
        expr: increase(mirrormq_mqtt_messages_dropped_total{reason!~"expired|session_ended"}[15m]) > 0
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} drops messages for MQTT clients ({{ $labels.reason }})"
      - alert: MirrorMQDisconnectsSlowSubscribers
        expr: increase(mirrormq_slow_subscribers_total[15m]) > 0
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} has disconnected slow subscribers, and dropped their messages: its log names them"
      - alert: MirrorMQNearMQTTLimit
        expr: mirrormq_mqtt_sessions_bytes > 0.9 * mirrormq_mqtt_limit_bytes or mirrormq_mqtt_queues_bytes > 0.9 * mirrormq_mqtt_queues_limit_bytes or mirrormq_mqtt_retained_bytes > 0.9 * mirrormq_mqtt_retained_limit_bytes
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "MQTT sessions or retained messages take over 90% of their limit at {{ $labels.instance }}: delete unused sessions, or raise the limit"
      - alert: MirrorMQStreamReaderBehind
        # The ratio of an overtaken reader drops whenever it skips to the oldest message, so look back a minute.
        expr: max without (instance, pod, position) (max_over_time(mirrormq_stream_reader_retention_used_ratio[1m])) >= 0.8
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "Retention is about to overtake the reader {{ $labels.reader }} of the stream {{ $labels.queue }} in {{ $labels.vhost }}, or has done so: see mirrormq stream readers"
      - alert: MirrorMQStreamDamaged
        expr: increase(mirrormq_stream_files_damaged_total[15m]) > 0
        labels: {severity: warning}
        annotations:
          summary: "A stream's file at {{ $labels.instance }} was damaged: check the disk, and see in the broker's log whether the repair worked"
      - alert: MirrorMQSlowDisk
        expr: histogram_quantile(0.99, sum by (instance, le) (rate(mirrormq_log_fsync_duration_seconds_bucket[5m]))) > 0.5
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "One fsync in a hundred takes {{ $value }} s at {{ $labels.instance }}: confirms wait for it, unless that broker counts as sick"
