# promtool test rules alerts_week_test.yaml
# This test has its own file because evaluating every minute of a week is slow.
rule_files: [alerts.yaml]
evaluation_interval: 6h
tests:
- name: the alert for an offline host lasts seven days
  interval: 6h
  input_series:
  - {series: 'serialspan_cluster_member_online{member="shed", node_id="s"}', values: '1 0x32'}
  - {series: 'serialspan_cluster_device_up{device="lock", member="shed", node_id="s"}', values: '1 stale'}
  alert_rule_test:
  - alertname: SerialSpanHostOffline
    eval_time: 6d18h
    exp_alerts:
    - exp_labels: {member: shed, node_id: s, severity: critical}
      exp_annotations:
        summary: host shed is offline
        description: "Check its power, network and agent. If it is gone for good, run `serialspan nodes remove s`."
  - {alertname: SerialSpanHostOffline, eval_time: 7d6h, exp_alerts: []}
