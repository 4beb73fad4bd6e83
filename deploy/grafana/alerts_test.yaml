# promtool test rules alerts_test.yaml
rule_files: [alerts.yaml]
evaluation_interval: 1m
tests:
- name: a stick is unplugged, and another attachment waits for a different reason
  interval: 1m
  input_series:
  - {series: 'serialspan_device_up{device="zwave", instance="garage"}', values: '1x4 0x20'}
  - {series: 'serialspan_device_up{device="meter", instance="garage"}', values: '1 0 1x20'}
  - {series: 'serialspan_attachment_up{device="zwave", attachment="/run/zwave", instance="server"}', values: '1x4 0x20'}
  - {series: 'serialspan_attachment_up{device="meter", attachment="/run/meter", instance="server"}', values: '1x4 0x20'}
  alert_rule_test:
  - {alertname: SerialSpanDeviceAway, eval_time: 4m, exp_alerts: []}
  - alertname: SerialSpanDeviceAway
    eval_time: 8m
    exp_alerts:
    - exp_labels: {device: zwave, instance: garage, severity: critical}
      exp_annotations:
        summary: zwave is unplugged or cannot be opened
        description: "Check that it is plugged in. If it is, `serialspan ports` on its host (garage) says what is wrong."
  - {alertname: SerialSpanAttachmentWaits, eval_time: 8m, exp_alerts: []}
  - alertname: SerialSpanAttachmentWaits
    eval_time: 12m
    exp_alerts:
    - exp_labels: {device: meter, attachment: /run/meter, instance: server, severity: critical}
      exp_annotations:
        summary: meter cannot be used at /run/meter
        description: "`serialspan status` on server says why, and what to do."
- name: a meter hangs, and another pauses for a moment
  interval: 1m
  input_series:
  - {series: 'serialspan_device_silent{device="meter", instance="garage"}', values: '0x4 1x20'}
  - {series: 'serialspan_device_silent{device="gas", instance="garage"}', values: '0x6 1 0x20'}
  alert_rule_test:
  - {alertname: SerialSpanDeviceSilent, eval_time: 6m, exp_alerts: []}
  - alertname: SerialSpanDeviceSilent
    eval_time: 7m
    exp_alerts:
    - exp_labels: {device: meter, instance: garage, severity: critical}
      exp_annotations:
        summary: meter is plugged in, but sends nothing
        description: "The network is not the cause. Check its power and cable, or run `serialspan replug meter`."
- name: an agent is gone, another has problems
  interval: 1m
  input_series:
  - {series: 'up{job="serialspan", instance="attic"}', values: '1 0x20'}
  - {series: 'up{job="node", instance="attic"}', values: '0x20'}
  - {series: 'serialspan_problems{instance="garage"}', values: '2x20'}
  alert_rule_test:
  - alertname: SerialSpanAgentSilent
    eval_time: 10m
    exp_alerts:
    - exp_labels: {job: serialspan, instance: attic, severity: critical}
      exp_annotations:
        summary: the agent on attic is not responding
        description: "Check that the host is on, then run `systemctl status serialspan` there."
  - alertname: SerialSpanProblem
    eval_time: 16m
    exp_alerts:
    - exp_labels: {instance: garage, severity: warning}
      exp_annotations:
        summary: "problems at garage: 2"
        description: "`serialspan status` on that host lists them, with next steps."
- name: bytes are lost once, and a device is far away
  interval: 1m
  input_series:
  - {series: 'serialspan_device_gaps_total{device="zwave", instance="garage"}', values: '0x3 1x40'}
  - {series: 'serialspan_attachment_round_trip_seconds{device="zwave", attachment="/run/zwave", instance="server"}', values: '0.6x40'}
  alert_rule_test:
  - {alertname: SerialSpanBytesLost, eval_time: 2m, exp_alerts: []}
  - alertname: SerialSpanBytesLost
    eval_time: 10m
    exp_alerts:
    - exp_labels: {device: zwave, instance: garage, severity: warning}
      exp_annotations:
        summary: bytes of zwave were lost
        description: "`serialspan events zwave` says when, and how many. Its application may have to repeat something."
  - {alertname: SerialSpanBytesLost, eval_time: 30m, exp_alerts: []}
  - alertname: SerialSpanSlow
    eval_time: 12m
    exp_alerts:
    - exp_labels: {device: zwave, attachment: /run/zwave, instance: server, severity: warning}
      exp_annotations:
        summary: the round trip from server to zwave is 600ms
        description: "`serialspan doctor` on server looks for the cause."
- name: two agents and the owner report the same faults, and two sites use the same device name
  interval: 1m
  input_series:
  - {series: 'serialspan_cluster_device_up{device="lock", member="shed", node_id="s", instance="hub1"}', values: '1x4 0x5 1x10'}
  - {series: 'serialspan_cluster_device_up{device="lock", member="shed", node_id="s", instance="hub2"}', values: '1x4 0x5 1x10'}
  - {series: 'serialspan_cluster_device_up{device="lock", member="barn", node_id="b", instance="hub1"}', values: '1x20'}
  - {series: 'serialspan_device_up{device="lock", instance="shed:9646"}', values: '1x4 0x5 1x10'}
  - {series: 'serialspan_cluster_device_silent{device="meter", member="shed", node_id="s", instance="hub1"}', values: '0x4 1x5 0x10'}
  - {series: 'serialspan_cluster_device_silent{device="meter", member="shed", node_id="s", instance="hub2"}', values: '0x4 1x5 0x10'}
  - {series: 'serialspan_device_silent{device="meter", instance="shed:9646"}', values: '0x4 1x5 0x10'}
  alert_rule_test:
  - alertname: SerialSpanDeviceAway
    eval_time: 7m
    exp_alerts:
    - exp_labels: {device: lock, member: shed, node_id: s, severity: critical}
      exp_annotations:
        summary: lock on shed is unplugged or cannot be opened
        description: "Check that it is plugged in. If it is, `serialspan ports` on its host (shed) says what is wrong."
  - alertname: SerialSpanDeviceSilent
    eval_time: 7m
    exp_alerts:
    - exp_labels: {device: meter, member: shed, node_id: s, severity: critical}
      exp_annotations:
        summary: meter on shed is plugged in, but sends nothing
        description: "The network is not the cause. Check its power and cable, or run `serialspan replug meter@shed`."
  - {alertname: SerialSpanDeviceAway, eval_time: 16m, exp_alerts: []}
  - {alertname: SerialSpanDeviceSilent, eval_time: 16m, exp_alerts: []}
- name: a site with two devices stays off, a laptop leaves, and only one hub loses the barn
  interval: 4m
  input_series:
  - {series: 'serialspan_cluster_member_online{member="shed", node_id="s", instance="hub1"}', values: '1 1 0x9'}
  - {series: 'serialspan_cluster_member_online{member="shed", node_id="s", instance="hub2"}', values: '1 1 0x9'}
  - {series: 'serialspan_cluster_device_up{device="lock", member="shed", node_id="s", instance="hub1"}', values: '0 0 stale'}
  - {series: 'serialspan_cluster_device_up{device="meter", member="shed", node_id="s", instance="hub1"}', values: '0 0 stale'}
  - {series: 'serialspan_cluster_member_online{member="laptop", node_id="l", instance="hub1"}', values: '1 1 0x9'}
  - {series: 'serialspan_cluster_member_online{member="barn", node_id="b", instance="hub1"}', values: '1 1 0x9'}
  - {series: 'serialspan_cluster_member_online{member="barn", node_id="b", instance="hub2"}', values: '1x11'}
  - {series: 'serialspan_cluster_device_up{device="pump", member="barn", node_id="b", instance="hub2"}', values: '1x11'}
  alert_rule_test:
  - {alertname: SerialSpanHostOffline, eval_time: 12m, exp_alerts: []}
  - alertname: SerialSpanHostOffline
    eval_time: 13m
    exp_alerts:
    - exp_labels: {member: shed, node_id: s, severity: critical}
      exp_annotations:
        summary: host shed is offline
        description: "Check its power, network and agent. If it is gone for good, run `serialspan nodes remove s`."
  - {alertname: SerialSpanDeviceAway, eval_time: 13m, exp_alerts: []}
- name: each fault raises one alert in spite of attachments, and it lasts while the hub restarts in minutes 20 and 21
  interval: 1m
  input_series:
  - {series: 'serialspan_cluster_member_online{member="shed", node_id="s"}', values: '1 1 0x17 stale _ 0x20'}
  - {series: 'serialspan_cluster_device_up{device="meter", member="shed", node_id="s"}', values: '1 1 stale'}
  - {series: 'serialspan_cluster_device_up{device="lock", member="barn", node_id="b"}', values: '1 0x18 stale _ 0x20'}
  - {series: 'serialspan_cluster_device_silent{device="gas", member="barn", node_id="b"}', values: '0 1x18 stale _ 1x20'}
  - {series: 'serialspan_attachment_up{device="meter", attachment="/run/a", instance="server"}', values: '1 0x18 stale _ 0x20'}
  - {series: 'serialspan_attachment_up{device="meter@s", attachment="/run/b", instance="server"}', values: '1 0x18 stale _ 0x20'}
  - {series: 'serialspan_attachment_up{device="lock@barn", attachment="/run/c", instance="server"}', values: '1 0x18 stale _ 0x20'}
  - {series: 'serialspan_attachment_up{device="gas", attachment="/run/d", instance="server"}', values: '1 0x18 stale _ 0x20'}
  - {series: 'serialspan_attachment_up{device="lock@mill", attachment="/run/e", instance="server"}', values: '1 0x18 stale _ 0x20'}
  alert_rule_test:
  - alertname: SerialSpanAttachmentWaits
    eval_time: 6m
    exp_alerts: &waits
    - exp_labels: {device: lock@mill, attachment: /run/e, instance: server, severity: critical}
      exp_annotations:
        summary: lock@mill cannot be used at /run/e
        description: "`serialspan status` on server says why, and what to do."
  - {alertname: SerialSpanAttachmentWaits, eval_time: 23m, exp_alerts: *waits}
  - {alertname: SerialSpanAttachmentWaits, eval_time: 35m, exp_alerts: *waits}
  - alertname: SerialSpanHostOffline
    eval_time: 23m
    exp_alerts:
    - exp_labels: {member: shed, node_id: s, severity: critical}
      exp_annotations:
        summary: host shed is offline
        description: "Check its power, network and agent. If it is gone for good, run `serialspan nodes remove s`."
  - alertname: SerialSpanDeviceAway
    eval_time: 23m
    exp_alerts:
    - exp_labels: {device: lock, member: barn, node_id: b, severity: critical}
      exp_annotations:
        summary: lock on barn is unplugged or cannot be opened
        description: "Check that it is plugged in. If it is, `serialspan ports` on its host (barn) says what is wrong."
  - alertname: SerialSpanDeviceSilent
    eval_time: 23m
    exp_alerts:
    - exp_labels: {device: gas, member: barn, node_id: b, severity: critical}
      exp_annotations:
        summary: gas on barn is plugged in, but sends nothing
        description: "The network is not the cause. Check its power and cable, or run `serialspan replug gas@barn`."
- name: a former owner that is offline does not hide an attachment's fault
  interval: 1m
  input_series:
  - {series: 'serialspan_cluster_member_online{member="pi", node_id="p"}', values: '1x10 0x40'}
  - {series: 'serialspan_cluster_device_up{member="pi", node_id="p", device="zigbee"}', values: '1x4 stale'}
  - {series: 'serialspan_cluster_member_online{member="shed", node_id="s"}', values: '1x50'}
  - {series: 'serialspan_cluster_device_up{member="shed", node_id="s", device="zigbee"}', values: '_x5 1x45'}
  - {series: 'serialspan_attachment_up{device="zigbee", attachment="/run/z", instance="server"}', values: '1x30 0x20'}
  alert_rule_test:
  - alertname: SerialSpanAttachmentWaits
    eval_time: 45m
    exp_alerts:
    - exp_labels: {device: zigbee, attachment: /run/z, instance: server, severity: critical}
      exp_annotations:
        summary: zigbee cannot be used at /run/z
        description: "`serialspan status` on server says why, and what to do."
