# promtool test rules alerts_week_test.yaml
# This test has its own file because evaluating every minute of several weeks is slow.
rule_files: [alerts.yaml]
evaluation_interval: 6h
tests:
- name: the alert for an offline host lasts until the host is removed
  interval: 6h
  input_series:
  - {series: 'serialspan_cluster_member_online{member="shed", node_id="s"}', values: '1 0x160 stale'}
  - {series: 'serialspan_cluster_device_up{device="lock", member="shed", node_id="s"}', values: '1 stale'}
  - {series: 'serialspan_attachment_up{device="lock", attachment="/run/lock"}', values: '1 0x160'}
  alert_rule_test:
  - alertname: SerialSpanHostOffline
    eval_time: 7d6h
    exp_alerts: &offline
    - exp_labels: {member: shed, node_id: s, severity: critical}
      exp_annotations:
        summary: host shed is offline
        description: "Check its power, network and agent. If it is gone for good, run `serialspan nodes remove s`."
  - {alertname: SerialSpanHostOffline, eval_time: 40d, exp_alerts: *offline}
  - {alertname: SerialSpanAttachmentWaits, eval_time: 40d, exp_alerts: []}
  - {alertname: SerialSpanHostOffline, eval_time: 41d, exp_alerts: []}
- name: a laptop that once had a device is off for three days in four
  interval: 6h
  input_series:
  - {series: 'serialspan_cluster_member_online{member="laptop", node_id="l"}', values: '1x3 0x11 1x3 0x11 1x3 0x11 1x3 0x11'}
  - {series: 'serialspan_cluster_device_up{device="board", member="laptop", node_id="l"}', values: '1 stale'}
  alert_rule_test:
  - {alertname: SerialSpanHostOffline, eval_time: 15d, exp_alerts: []}
