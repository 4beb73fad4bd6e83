# A workbench: boards that several people watch, and an RS-485 bus.
node: {name: lab}
cluster:
  join: [cloud.example.net]
  admission: allowlist                       # the secret alone does not let a host in
  nodes:
    cloud: s6ufnswinbfl27xekkyqkouile
    laptop: fq5jkgcv5q5laud7gcmcap56gi
  allow: [cloud, laptop]
mesh: {relay: on, lan: false}
devices:
  rules:
    - match: {vid: "10c4", pid: "ea60", port: "1-1.2"}   # only the USB port identifies this board
      name: "{{.Node}}-esp32"
      kind: board
      busy: share                            # several people can use it at the same time
    - match: {path: /dev/ttyS2}
      name: "{{.Node}}-bus"
      profile: none
      line: 19200e81
      rs485: {on: true, after_send: 1ms}
      busy: wait
      max_stale: 200ms                       # drop stale requests
      allow: [cloud]
      allow_read: [laptop]                   # "serialspan monitor lab-bus"
attachments:
  - {device: lab-esp32, rfc2217: "127.0.0.1:4000"}
