# The container image, which all components share.
image:
  repository: ghcr.io/serialspan/serialspan
  tag: "" # defaults to the chart's version
  pullPolicy: IfNotPresent
imagePullSecrets: []

# Selects the nodes that run SerialSpan. Other nodes can neither publish their sticks nor run pods that use devices.
nodeSelector: {}
# Tolerations for the agent and the plugin. The controller and the Jobs use only the entries that have a key, and also
# tolerate control plane taints. If all nodes in nodeSelector have a custom taint, Helm detects and tolerates it.
# If Helm renders the chart without cluster access, as in Argo CD, add that taint yourself:
# [{operator: Exists}, {key: edge, operator: Exists}]
tolerations: [{operator: Exists}]

# Extra labels and annotations for all pods, including those of the Jobs. Values must be strings. Keys that the chart
# sets itself, and keys that begin with serialspan.io/, are ignored.
podLabels: {}
podAnnotations: {}
# An existing priority class for all pods. If empty, the agent and the plugin use system-node-critical, and the other
# pods use the cluster's default.
priorityClassName: ""

# The spec.namespaces of each new SerialDevice that the controller creates for a published device. If this is empty,
# pods of all namespaces may use such a device. Existing objects, and those that you apply, do not change.
defaultNamespaces: []

# The agent runs on each node. It publishes that node's sticks, and connects to devices on other hosts.
agent:
  # Set this to false if the nodes already run an agent, for example from the Debian package.
  enabled: true
  # Extra configuration for all agents; see configs/REFERENCE.md. For example, to join a host outside Kubernetes:
  # {cluster: {join: [cloud.example.net]}}
  # Quote each serial, vid, pid and mode, because Helm turns an unquoted 0001 into 1.
  config: {}
  # Validates config in a Job before each install and upgrade. To see its errors: kubectl logs job/config-check
  checkConfig: true
  # The name of an existing Secret in this namespace, with SerialSpan's cluster secret in the key "secret". If you set
  # this, a node that belongs to a different SerialSpan cluster leaves that cluster. The controller never changes your
  # Secret, and keeps a rotated secret in the Secret serialspan-latest. If empty, the controller creates a
  # Secret during the first install, and updates it after "serialspan secret rotate".
  secretName: ""
  # The name of an existing Secret in this namespace, with one key for each node: its name. The value is an identity from
  # "serialspan identity new", or the node's existing one. The node takes it whenever its state directory has none, so it
  # stays the same member after a reinstall. A node without a key creates its own identity.
  # WARNING: every agent mounts the whole Secret, so any node can then impersonate any other, including an admin.
  identitySecretName: ""
  # The default skips Talos nodes that already run an agent through SerialSpan's system extension.
  affinity:
    nodeAffinity:
      requiredDuringSchedulingIgnoredDuringExecution:
        nodeSelectorTerms: [{matchExpressions: [{key: extensions.talos.dev/serialspan, operator: DoesNotExist}]}]
  resources: {requests: {cpu: 10m, memory: 32Mi}, limits: {memory: 128Mi}}

# Accepts WebSocket connections on one node, so that hosts on HTTPS-only networks can reach all members through it.
websocket:
  node: "" # the name of that node; leave empty to disable WebSockets
  host: "" # the public host name; the URL wss://HOST/PATH must not exceed 56 bytes
  path: /serialspan
  port: 8443 # an unused TCP port on that node
  ingress:
    enabled: true # set to false if you use httpRoute, or your own route to the Service serialspan-websocket
    className: ""
    annotations: {}
    secretName: "" # the Secret with the TLS certificate; optional, since the ingress controller's default works
  httpRoute:
    parentRefs: [] # to create an HTTPRoute, list its Gateways, such as [{name: external, namespace: network}]
    annotations: {}

# The plugin runs on each node, and provides devices to the pods there.
plugin:
  # The kubelet's directory. MicroK8s uses /var/snap/microk8s/common/var/lib/kubelet, and k0s uses /var/lib/k0s/kubelet.
  kubelet: /var/lib/kubelet
  # The directory in which the container runtime looks for CDI device specifications.
  cdi: /run/cdi
  resources: {requests: {cpu: 5m, memory: 32Mi}, limits: {memory: 128Mi}}

# Serves each SerialDevice that has "service: true" over TCP, for programs that cannot open a device file.
service:
  enabled: false
  resources: {requests: {cpu: 5m, memory: 24Mi}, limits: {memory: 96Mi}}

# The controller registers the available devices with Kubernetes.
controller:
  resources: {requests: {cpu: 5m, memory: 32Mi}, limits: {memory: 128Mi}}

# Deletes the pods that use devices on an unresponsive node, so that their replacements can start on other nodes.
failover:
  # How long a node may be unresponsive, such as 2m. If empty, Kubernetes waits until you mark the node as out of service.
  after: ""

# Exposes the agents' metrics to Prometheus on port 9646 of each node, protected by a token.
metrics:
  # The name of a Secret in this namespace, with a token of at least 16 characters in the key "token". If empty, the
  # metrics are available only on the node itself.
  secretName: ""
  # Creates a PodMonitor for the Prometheus operator. Requires secretName.
  podMonitor: false

# Enables sign-in to each agent's web UI, for the repair buttons and the serial monitor.
webAdmin:
  # The name of a Secret in this namespace, with the admin token in the key "token". The token needs at least 16 characters,
  # and must differ from the metrics token. Restart the agents after changing it. If empty, the web UI is read-only.
  secretName: ""
