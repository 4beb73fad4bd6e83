# A host with sticks. Known USB sticks need no rule; these rules name two devices.
node: {name: garage, labels: {zone: garage}}
cluster:
  secret_file: cluster.secret
mesh: {listen: ":51821"}
devices:
  publish: known
  rules:
    - match: {vid: "0658", pid: "0200"}
      name: "{{.Node}}-zwave"
      line: 115200n81
      dtr: "off"
      rts: "off"
      busy: kick
      hold: 15s
    - match: {path: /dev/ttyS1}      # a built-in port keeps its path; a USB stick does not
      name: "{{.Node}}-generator"
      line: 9600e71
      busy: refuse
