name: SerialSpan
version: "0.4.0"
slug: serialspan
description: Zigbee, Z-Wave and other serial sticks that are plugged into another host, or offered to others from here
url: https://github.com/serialspan/serialspan
arch: [aarch64, amd64]
startup: services
init: false
host_network: true
uart: true
environment:
  SERIALSPAN_OPTIONS: /data/options.json
  SERIALSPAN_NODE_STATE_DIR: /data
  SERIALSPAN_CLUSTER_SECRET_FILE: /data/cluster.secret
  # Only Home Assistant and the apps of this host reach this address, so there is no key.
  SERIALSPAN_ESPHOME_LISTEN: "172.30.32.1:6060"
  SERIALSPAN_ESPHOME_KEY: none
options:
  secret: null
  cluster_join: []
  node_name: homeassistant
  devices_publish: known
  devices_rules: []
  esphome_devices: []
  attachments: []
  log_level: info
# The Supervisor drops a key that is not listed here, and has no optional mapping. So match, rs485
# and modbus of a rule are strings that hold a mapping.
schema:
  secret: password
  cluster_join: [str]
  node_name: str
  mesh_metered: bool?
  mesh_metered_budget: str?
  devices_publish: list(known|all|listed)
  devices_rules:
    - match: str?
      connect: str?
      standby: str?
      name: str?
      kind: str?
      profile: str?
      line: str?
      dtr: bool?
      rts: bool?
      hupcl: bool?
      rs485: str?
      busy: list(kick|refuse|wait|share)?
      protocol: list(modbus)?
      modbus: str?
      hold: str?
      max_stale: str?
      expect: str?
      when_silent: list(replug)?
      history: str?
      keep_history: bool?
      close_unused: bool?
      allow: ["str?"]
      allow_read: ["str?"]
  esphome_devices: [str]
  esphome_assist: list(zwave|zigbee|all)?
  attachments:
    - device: str
      tcp: str?
      rfc2217: str?
      modbus: str?
      expose: bool?
      line: str?
      busy: list(kick|refuse|wait|share)?
      max_clients: int?
      read_only: bool?
      from: ["str?"]
      gather: str?
      answer_within: str?
      assist: list(zwave|zigbee)?
  log_level: list(debug|info|warn|error)
