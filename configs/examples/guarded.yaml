# A host with a device that only two other hosts may open. cluster.nodes defines
# aliases for their NodeIDs, for use in allow.
node: {name: shed}
cluster:
  join: [cloud.example.net]
  nodes:
    server: s6ufnswinbfl27xekkyqkouile     # "serialspan status -v" shows a host's id
    laptop: fq5jkgcv5q5laud7gcmcap56gi
devices:
  rules:
    - match: {vid: "0403", pid: "6001", serial: BG00Q7KD}
      name: "{{.Node}}-generator"
      line: 9600e71
      busy: refuse
      allow: [server, laptop]
control: {mode: "0660", group: dialout}     # members of this group can control the agent
