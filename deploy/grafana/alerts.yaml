# Alert rules for Prometheus. Add this file to rule_files in prometheus.yml. Each text says what is
# wrong and what to do. It needs Prometheus 2.42 or later, for keep_firing_for, which keeps alerts
# from being resolved while a scraped agent restarts.
groups:
- name: serialspan
  rules:
  # The devices of offline hosts, for which agents have no series. Once a host has been offline for
  # 7 days, this rule continues its own result, so that no query has to read more than that.
  - record: serialspan:offline_device
    expr: |
      (
        max by (member, node_id, device) (max_over_time(serialspan_cluster_device_up[7d]))
        or (
          max_over_time(serialspan:offline_device[7d])
          unless on (node_id) max_over_time(serialspan_cluster_member_online[7d]) == 1
        )
      )
      and on (node_id) max by (node_id) (serialspan_cluster_member_online) == 0
  - alert: SerialSpanHostOffline
    expr: |
      max by (member, node_id) (serialspan_cluster_member_online) == 0
      and on (node_id) serialspan:offline_device
    for: 5m
    keep_firing_for: 5m
    labels: {severity: critical}
    annotations:
      summary: "host {{ $labels.member }} is offline"
      description: "Check its power, network and agent. If it is gone for good, run `serialspan nodes remove {{ $labels.node_id }}`."
  # In both device alerts, the second line covers agents up to 0.5.0, which have no cluster metrics.
  - alert: SerialSpanDeviceAway
    expr: |
      max by (member, node_id, device) (serialspan_cluster_device_up) == 0
      or on (device) serialspan_device_up == 0
    for: 2m
    keep_firing_for: 5m
    labels: {severity: critical}
    annotations:
      summary: "{{ $labels.device }}{{ with $labels.member }} on {{ . }}{{ end }} is unplugged or cannot be opened"
      description: "Check that it is plugged in. If it is, `serialspan ports` on its host ({{ or $labels.member $labels.instance }}) says what is wrong."
  - alert: SerialSpanDeviceSilent
    expr: |
      min by (member, node_id, device) (serialspan_cluster_device_silent) == 1
      or on (device) serialspan_device_silent == 1
    for: 2m
    keep_firing_for: 5m
    labels: {severity: critical}
    annotations:
      summary: "{{ $labels.device }}{{ with $labels.member }} on {{ . }}{{ end }} is plugged in, but sends nothing"
      description: "The network is not the cause. Check its power and cable, or run `serialspan replug {{ $labels.device }}{{ with $labels.member }}@{{ . }}{{ end }}`."
  # The devices that the alerts above cover. An offline host counts at once, because its alert may
  # start a little later than that of an attachment.
  - record: serialspan:alerted_device
    expr: |
      group by (member, node_id, device) (
        serialspan:offline_device
        or ALERTS{alertname=~"SerialSpanDevice(Away|Silent)", alertstate="firing"}
      )
  # An attachment's device is NAME, NAME@HOST or NAME@NODEID. An offline host does not explain
  # the wait for a NAME that has since moved to a different host.
  - alert: SerialSpanAttachmentWaits
    expr: |
      serialspan_attachment_up == 0
      unless on (device) (
        serialspan:alerted_device
        unless (serialspan:offline_device and on (device) serialspan_cluster_device_up == 1)
      )
      unless on (device) label_join(serialspan:alerted_device, "device", "@", "device", "member")
      unless on (device) label_join(serialspan:alerted_device, "device", "@", "device", "node_id")
    for: 5m
    keep_firing_for: 5m
    labels: {severity: critical}
    annotations:
      summary: "{{ $labels.device }} cannot be used at {{ $labels.attachment }}"
      description: "`serialspan status` on {{ $labels.instance }} says why, and what to do."
  - alert: SerialSpanAgentSilent
    expr: up{job=~".*serialspan.*"} == 0
    for: 5m
    labels: {severity: critical}
    annotations:
      summary: "the agent on {{ $labels.instance }} is not responding"
      description: "Check that the host is on, then run `systemctl status serialspan` there."
  - alert: SerialSpanBytesLost
    expr: increase(serialspan_device_gaps_total[15m]) > 0 or increase(serialspan_attachment_gaps_total[15m]) > 0
    labels: {severity: warning}
    annotations:
      summary: "bytes of {{ $labels.device }} were lost"
      description: "`serialspan events {{ $labels.device }}` says when, and how many. Its application may have to repeat something."
  - alert: SerialSpanProblem
    expr: serialspan_problems > 0
    for: 15m
    keep_firing_for: 5m
    labels: {severity: warning}
    annotations:
      summary: "problems at {{ $labels.instance }}: {{ $value }}"
      description: "`serialspan status` on that host lists them, with next steps."
  - alert: SerialSpanSlow
    expr: serialspan_attachment_round_trip_seconds > 0.5
    for: 10m
    keep_firing_for: 5m
    labels: {severity: warning}
    annotations:
      summary: "the round trip from {{ $labels.instance }} to {{ $labels.device }} is {{ $value | humanizeDuration }}"
      description: "`serialspan doctor` on {{ $labels.instance }} looks for the cause."
