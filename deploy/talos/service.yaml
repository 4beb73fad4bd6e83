# The service ext-serialspan of the system extension. See docs/kubernetes/talos.md.
name: serialspan
restart: always
depends:
- service: cri # it mounts /var, and does not wait for the time
- network: [addresses, hostname, etcfiles]
# Talos does not finish booting until the ExtensionServiceConfig exists. Without this line, the agent would
# restart every few seconds instead, and would get its first configuration only after a manual restart.
- configuration: true
container:
  entrypoint: ./serialspan
  args: [agent]
  # The paths are those of the chart's agent, so that a node keeps its identity when it changes between the two.
  environment:
  - SERIALSPAN_CONTROL_SOCKET=/run/serialspan/agent.sock
  - SERIALSPAN_NODE_STATE_DIR=/var/lib/serialspan
  - SERIALSPAN_CLUSTER_SECRET_FILE=/var/lib/serialspan/secret/cluster.secret
  security: {writeableSysfs: true} # for an FTDI chip's latency, and for replug
  # Talos makes a missing source with mode 0700. The chart's Services must enter /run/serialspan,
  # so the agent gets all of /run and makes that folder itself.
  mounts:
  - {type: bind, source: /dev, destination: /dev, options: [rbind, rshared, rw]}
  - {type: bind, source: /run, destination: /run, options: [bind, rw]}
  - {type: bind, source: /var/lib/serialspan, destination: /var/lib/serialspan, options: [bind, rw]}
  - {type: bind, source: /var/lib/serialspan/secret, destination: /var/lib/serialspan/secret, options: [bind, rw]}
  - {type: bind, source: /etc/machine-id, destination: /etc/machine-id, options: [bind, ro]}
