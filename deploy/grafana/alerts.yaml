# Alert rules for Prometheus. Add this file to rule_files in prometheus.yml. Each text says what is
# wrong and what to do.
groups:
- name: serialspan
  rules:
  # An offline host has no device series, so it raises only this alert. Agents forget it after 7 days.
  - alert: SerialSpanHostOffline
    expr: |
      max by (member, node_id) (serialspan_cluster_member_online) == 0
      and on (node_id) max_over_time(serialspan_cluster_device_up[7d])
    for: 5m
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
    labels: {severity: critical}
    annotations:
      summary: "{{ $labels.device }}{{ with $labels.member }} on {{ . }}{{ end }} is unplugged or cannot be opened"
      description: "Check that it is plugged in. If it is, `serialspan ports` on its host ({{ or $labels.member $labels.instance }}) says what is wrong."
  - alert: SerialSpanDeviceSilent
    expr: |
      min by (member, node_id, device) (serialspan_cluster_device_silent) == 1
      or on (device) serialspan_device_silent == 1
    for: 2m
    labels: {severity: critical}
    annotations:
      summary: "{{ $labels.device }}{{ with $labels.member }} on {{ . }}{{ end }} is plugged in, but sends nothing"
      description: "The network is not the cause. Check its power and cable, or run `serialspan replug {{ $labels.device }}{{ with $labels.member }}@{{ . }}{{ end }}`."
  - alert: SerialSpanAttachmentWaits
    expr: serialspan_attachment_up == 0
    for: 5m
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
    labels: {severity: warning}
    annotations:
      summary: "problems at {{ $labels.instance }}: {{ $value }}"
      description: "`serialspan status` on that host lists them, with next steps."
  - alert: SerialSpanSlow
    expr: serialspan_attachment_round_trip_seconds > 0.5
    for: 10m
    labels: {severity: warning}
    annotations:
      summary: "the round trip from {{ $labels.instance }} to {{ $labels.device }} is {{ $value | humanizeDuration }}"
      description: "`serialspan doctor` on {{ $labels.instance }} looks for the cause."
