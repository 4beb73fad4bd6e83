# A host that runs the applications and uses devices on other hosts.
node: {name: server}
cluster:
  secret_file: cluster.secret
  join: ["garage.lan", "cloud.example.net:51821"]
devices: {publish: listed}
attachments:
  - {device: garage-zwave, pty: {link: /run/serialspan/zwave, mode: "0660", group: dialout}}
  - {device: garage-generator, tcp: "127.0.0.1:6639"}
control: {socket: /run/serialspan/agent.sock, link_dirs: [/dev/serialspan, /run/serialspan]}
log: {level: info, format: text}
