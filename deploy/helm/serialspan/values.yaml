# The image of all parts.
image:
  repository: ghcr.io/serialspan/serialspan
  tag: "" # default: the version of this chart
  pullPolicy: IfNotPresent
imagePullSecrets: []

# The nodes with SerialSpan. Only pods on these nodes can use devices, and only the sticks of these nodes are found.
nodeSelector: {}
# The controller tolerates the taints of a control plane, and the entries here that have a key. If all nodes of a
# nodeSelector have a taint of your own, Helm looks it up. Where it asks no cluster, as in Argo CD, add that taint:
# [{operator: Exists}, {key: edge, operator: Exists}]
tolerations: [{operator: Exists}]

# The agent on each node finds the sticks there, and reaches those of other hosts.
agent:
  # false: the nodes have the agent already, by the Debian package for example.
  enabled: true
  # Further configuration of all agents, with the keys of configs/REFERENCE.md. For example a member outside of this
  # cluster: {cluster: {join: [cloud.example.net]}}
  # Quote each serial, vid, pid and mode, because Helm turns an unquoted 0001 into 1.
  config: {}
  # Checks config in a Job before each install and upgrade. To see its errors: kubectl logs job/config-check
  checkConfig: true
  # Name of an existing Secret in this namespace, with the cluster secret of SerialSpan in the key "secret". Empty: the
  # controller makes one at the first installation, and updates it after "serialspan secret rotate". With a name here,
  # a node that has the secret of another cluster leaves that one.
  secretName: ""
  # Keeps these agents off nodes that have one already. Talos gives this label to nodes with SerialSpan's system extension.
  affinity:
    nodeAffinity:
      requiredDuringSchedulingIgnoredDuringExecution:
        nodeSelectorTerms: [{matchExpressions: [{key: extensions.talos.dev/serialspan, operator: DoesNotExist}]}]
  resources: {requests: {cpu: 10m, memory: 32Mi}, limits: {memory: 128Mi}}

# Lets hosts whose network passes only HTTPS reach the agent of one node, and all members through it.
websocket:
  node: "" # the node's name; empty: off
  host: "" # with path the URL, wss://HOST/PATH, of at most 56 bytes
  path: /serialspan
  port: 8443 # a free TCP port of that node
  ingress:
    enabled: true # false: only httpRoute, or a route of your own to the Service serialspan-websocket
    className: ""
    annotations: {}
    secretName: "" # of the TLS certificate; empty: the controller's default, which is good enough
  httpRoute:
    parentRefs: [] # the Gateways that pass the URL on, such as [{name: external, namespace: network}]; empty: no HTTPRoute
    annotations: {}

# Gives devices to the pods of its node.
plugin:
  kubelet: /var/lib/kubelet # MicroK8s: /var/snap/microk8s/common/var/lib/kubelet; k0s: /var/lib/k0s/kubelet
  cdi: /run/cdi
  resources: {requests: {cpu: 5m, memory: 32Mi}, limits: {memory: 128Mi}}

# Serves SerialDevices with "service: true" by TCP, for programs that can't open a path.
service:
  enabled: false
  resources: {requests: {cpu: 5m, memory: 24Mi}, limits: {memory: 96Mi}}

# Tells Kubernetes which devices there are.
controller:
  resources: {requests: {cpu: 5m, memory: 32Mi}, limits: {memory: 128Mi}}

# If a node is silent for so long, its pods with a device are deleted, and new ones start on other nodes. Empty: never.
# Kubernetes then waits until somebody marks the node as off.
failover:
  after: "" # 2m, for example

# Lets Prometheus read the metrics of the agents, on port 9646 of each node, with a token.
metrics:
  # Name of a Secret in this namespace, with a token of 16 or more characters in the key "token". Empty: only the node
  # itself can read its metrics.
  secretName: ""
  # Makes a PodMonitor, for clusters with the Prometheus operator.
  podMonitor: false

# Enables sign-in to each agent's web UI, for the repair buttons and the serial monitor.
webAdmin:
  # Name of a Secret in this namespace, with the admin token in the key "token". The token needs at least 16 characters,
  # and must differ from the metrics token. Restart the agents after changing it. Empty: the web UI is read-only.
  secretName: ""
