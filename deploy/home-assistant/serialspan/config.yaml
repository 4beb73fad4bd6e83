name: SerialSpan
version: "0.13.0"
slug: serialspan
description: Use Zigbee, Z-Wave and other serial devices that are plugged into other hosts, or share this host's devices
url: https://github.com/serialspan/serialspan
arch: [aarch64, amd64]
startup: services
init: false
host_network: true
uart: true
map: [app_config] # read-only at /config, for the key_file of a rule
ingress: true
ingress_port: 9646
panel_icon: mdi:serial-port
environment:
  SERIALSPAN_OPTIONS: /data/options.json
  SERIALSPAN_NODE_STATE_DIR: /data
  SERIALSPAN_CLUSTER_SECRET_FILE: /data/cluster.secret
  # Only Home Assistant and the apps of this host reach this address, so there is no key.
  SERIALSPAN_ESPHOME_LISTEN: "172.30.32.1:6060"
  SERIALSPAN_ESPHOME_KEY: none
  # Only the Supervisor's ingress proxy is served at this address. The app also listens on 127.0.0.1:9646.
  SERIALSPAN_HTTP_LISTEN: "172.30.32.1:9646"
  SERIALSPAN_HTTP_PROXIES: "172.30.32.2"
options:
  cluster_join: []
  node_name: homeassistant
  devices_publish: known
  devices_rules: []
  esphome_devices: []
  attachments: []
  log_level: info
# The Supervisor drops a key that is not listed here, and has no optional mapping. So match, rs485
# and modbus of a rule are strings that hold a mapping. A list option needs a default, and an empty
# devices_default_allow would lock every device, so the optional lists are comma-separated strings.
schema:
  secret: password?
  leave: bool?
  web_admin: bool?
  cluster_join: [str]
  cluster_admins: str?
  cluster_nodes: str?
  node_name: str
  mesh_leaf: bool?
  mesh_metered: bool?
  mesh_metered_budget: str?
  devices_publish: list(known|all|listed)
  devices_default_allow: str?
  devices_rules:
    - match: str?
      connect: str?
      key_file: str?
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
      max_stale_to_device: str?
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
      hangup: list(auto|outage|replug|never)?
  log_level: list(debug|info|warn|error)
