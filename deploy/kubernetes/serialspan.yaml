# SerialSpan for a Kubernetes without Helm: kubectl apply -f serialspan.yaml
# Made from deploy/helm/serialspan by: go test ./tests/kubernetes -run TestManifest -update
apiVersion: v1
kind: Namespace
metadata:
  name: serialspan
  labels: {pod-security.kubernetes.io/enforce: privileged, pod-security.kubernetes.io/warn: privileged}
---
# Source: serialspan/templates/plugin.yaml
# Nobody may connect to these pods. The policy of a SerialDevice adds the exceptions.
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: serialspan-plugin
  namespace: serialspan
  labels:
    app.kubernetes.io/name: serialspan
    app.kubernetes.io/instance: "serialspan"
    app.kubernetes.io/component: plugin
    app.kubernetes.io/version: "0.13.0"
spec:
  podSelector: {matchLabels: {serialspan.io/part: plugin}}
  policyTypes: [Ingress]
---
# Source: serialspan/templates/controller.yaml
apiVersion: v1
kind: ServiceAccount
metadata:
  name: controller
  namespace: serialspan
  labels:
    app.kubernetes.io/name: serialspan
    app.kubernetes.io/instance: "serialspan"
    app.kubernetes.io/component: controller
    app.kubernetes.io/version: "0.13.0"
---
# Source: serialspan/templates/plugin.yaml
apiVersion: v1
kind: ServiceAccount
metadata:
  name: plugin
  namespace: serialspan
  labels:
    app.kubernetes.io/name: serialspan
    app.kubernetes.io/instance: "serialspan"
    app.kubernetes.io/component: plugin
    app.kubernetes.io/version: "0.13.0"
---
# Source: serialspan/templates/agent.yaml
apiVersion: v1
kind: ConfigMap
metadata:
  name: serialspan
  namespace: serialspan
  labels:
    app.kubernetes.io/name: serialspan
    app.kubernetes.io/instance: "serialspan"
    app.kubernetes.io/component: agent
    app.kubernetes.io/version: "0.13.0"
data:
  serialspan.yaml: |
    cluster:
      join:
      - serialspan-agents.serialspan.svc
---
# Source: serialspan/templates/crd.yaml
# With these objects people list the devices, and say who may use them.
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  name: serialdevices.serialspan.io
  # An uninstall must not delete the objects, because their restrictions would go with them.
  annotations: {helm.sh/resource-policy: keep, argocd.argoproj.io/sync-options: "Delete=false,Prune=false"}
  labels:
    app.kubernetes.io/name: serialspan
    app.kubernetes.io/instance: "serialspan"
    app.kubernetes.io/component: controller
    app.kubernetes.io/version: "0.13.0"
spec:
  group: serialspan.io
  scope: Cluster
  names: {kind: SerialDevice, plural: serialdevices, singular: serialdevice}
  versions:
  - name: v1alpha1
    served: true
    storage: true
    subresources: {status: {}}
    additionalPrinterColumns:
    - {name: Ready, type: string, jsonPath: '.status.conditions[?(@.type=="Ready")].status'}
    - {name: Node, type: string, jsonPath: .status.node}
    - {name: Kind, type: string, jsonPath: .status.kind}
    - {name: User, type: string, jsonPath: .status.user}
    - {name: Age, type: date, jsonPath: .metadata.creationTimestamp}
    - {name: Hardware, type: string, jsonPath: .spec.hardware, priority: 1}
    - {name: Message, type: string, jsonPath: '.status.conditions[?(@.type=="Ready")].message', priority: 1}
    schema:
      openAPIV3Schema:
        type: object
        x-kubernetes-validations:
        - rule: oldSelf.hasValue() || self.metadata.name.matches('^[-a-z0-9]{1,63}$')
          optionalOldSelf: true # an object that exists can still be changed
          message: the name may contain up to 63 lowercase letters, digits and '-'; use '-' for each '.' and '_' in the device name
        properties:
          spec:
            type: object
            x-kubernetes-validations:
            - {rule: "!has(self.assist) || !has(self.busy) || self.busy != 'share'", message: 'assist supports only one application, but busy is share; remove one of them'}
            - {rule: "!has(self.node) || has(self.rule)", message: 'node has no effect without rule; add a rule, or remove node'}
            - rule: "!has(self.rule) || has(self.node) || has(self.rule.match) && has(self.rule.match.serial) || has(self.rule.connect)"
              message: set node, unless the rule has match.serial, or is a gateway with standby
            properties:
              node: {type: string, description: 'The Kubernetes node that has the device. Leave it out for a stick with a unique serial number, or a gateway with standby.'}
              rule:
                type: object
                description: Declares the device, with the keys of an item of devices.rules. The controller then maintains spec.hardware.
                x-kubernetes-validations:
                - {rule: has(self.match) != has(self.connect), message: use either match or connect}
                properties:
                  allow: {"description":"The hosts that may open the device: names of Kubernetes nodes, NodeIDs, all or none. Default: devices.default_allow, else every member.","items":{"type":"string"},"minItems":1,"type":"array"}
                  allow_read: {"description":"Additional members with read-only access (\"serialspan monitor\", attachments with read_only). Also accepts `all` and `none`.","items":{"type":"string"},"type":"array"}
                  busy: {"description":"What happens when a second consumer opens the device. `kick`: it replaces the first. `refuse`: it gets an error. `wait`: it waits until the first closes the device, but `run`, `console` and `OpenPort` give up after 3 s unless told to wait, and a PTY is hung up after 15 s. `share`: both use it.","enum":["kick","refuse","wait","share"],"type":"string"}
                  close_unused: {"description":"Close the port when its last consumer leaves, so that other programs can use it. Each open toggles DTR and RTS, which resets many boards. Cannot be combined with history.","type":"boolean"}
                  connect: {"description":"The address of a gateway: tcp://, rfc2217:// or modbus://HOST:PORT, or esphome://HOST/PORTNAME.","pattern":"^(tcp|rfc2217|modbus|esphome)://","type":"string"}
                  dtr: {"description":"State of DTR after the port is opened.","enum":["on","off",true,false],"x-kubernetes-preserve-unknown-fields":true}
                  expect: {"description":"The longest silence expected from a working device, such as 30s. After that, \"serialspan status\" reports the device as silent. The timer runs while the port is open: after first use, or always with history. Empty: no limit.","pattern":"^([0-9]+([.][0-9]+)? ?[a-zµ]+ ?)+$","type":"string"}
                  history: {"description":"How much of the device's traffic to keep in memory, such as 1MB. Except on a Modbus bus or radio stick, what programs send is left out. \"serialspan history\" shows it, and \"serialspan console\" replays it. The agent then opens the device at startup instead of on first use. Empty: nothing is kept.","x-kubernetes-int-or-string":true}
                  hold: {"description":"How long commands wait, and the device stays reserved, during an outage. A program that only polls or listens keeps its port after that.","pattern":"^([0-9]+([.][0-9]+)? ?[a-zµ]+ ?)+$","type":"string"}
                  hupcl: {"description":"Whether the last close of a PTY turns DTR and RTS off, and the next open turns them on, as on a local port. This resets many boards, radios and printers. A line set by dtr, rts or the profile is not affected, unless a program has keyed it. `off` also keeps a keyed line on when its session ends. If the key is not set, the program's HUPCL flag decides: it starts off on a PTY, and on with `run` and `--usb`. An explicit `on` also applies when an RFC 2217 client disconnects.","enum":["on","off",true,false],"x-kubernetes-preserve-unknown-fields":true}
                  keep_history: {"description":"Save the device's output in the state directory so that it survives a restart. Requires history, which also limits the file's size. Echoed passwords and a radio's network keys are then written to disk. Removing this key deletes the file.","type":"boolean"}
                  key_file: {"description":"With esphome://, /etc/serialspan-keys/NAME.key, where NAME.key is a key in the agents' Secret.","pattern":"^/etc/serialspan-keys/[-\\w.]+[.]key$","type":"string"}
                  kind: {"description":"The kind of device, such as zwave, zigbee or serial.","type":"string"}
                  line: {"description":"Initial line settings, such as `9600e71` or `9600e71/rtscts`: baud rate, parity, data bits, stop bits, flow control.","x-kubernetes-int-or-string":true}
                  match: {"description":"The keys that the port must have.","properties":{"driver":{"description":"Linux driver, such as cp210x","type":"string"},"interface":{"description":"USB interface number, 2 hexadecimal digits; \"00.2\" is its third tty, if it has several","type":"string"},"manufacturer":{"description":"Part of the manufacturer's name","type":"string"},"path":{"description":"A built-in serial port, such as /dev/ttyS1","minLength":1,"type":"string"},"pid":{"description":"USB product ID, 4 hexadecimal digits","pattern":"^[0-9a-fA-F]{4}$","type":"string"},"port":{"description":"USB port path, \"1-1.2\"","minLength":1,"type":"string"},"product":{"description":"Part of the product's name, as lsusb shows it","type":"string"},"serial":{"description":"USB serial number","minLength":1,"type":"string"},"vid":{"description":"USB vendor ID, 4 hexadecimal digits","pattern":"^[0-9a-fA-F]{4}$","type":"string"}},"type":"object","x-kubernetes-validations":[{"message":"add serial, port or path, so that only one adapter can match; see kubectl describe serialhosts","rule":"has(self.serial) || has(self.port) || has(self.path)"}]}
                  max_stale: {"description":"How long data may wait, as in an outage or on a slow link. Older data is dropped and counted, in both directions. Overrides both of the profile's limits. `off`: no limit.","x-kubernetes-preserve-unknown-fields":true}
                  max_stale_to_device: {"description":"Replaces `max_stale` for data sent to the device. Use it alone for an alarm panel, or a door controller that decides by itself: late commands are dropped, but reports wait for `hold`. A program that answers an old report acts late. `off`: no limit.","x-kubernetes-preserve-unknown-fields":true}
                  modbus: {"description":"The timing of the bus, with `protocol: modbus` or modbus://.","properties":{"connect_pause":{"description":"With modbus://, the delay between connecting and the first request, for servers that ignore early requests. Empty: none.","pattern":"^([0-9]+([.][0-9]+)? ?[a-zµ]+ ?)+$","type":"string"},"echo":{"description":"Set this if the adapter echoes each request. The agent then discards the echo.","type":"boolean"},"pause":{"description":"Idle time before each request, for units that need more than the standard specifies.","pattern":"^([0-9]+([.][0-9]+)? ?[a-zµ]+ ?)+$","type":"string"},"timeout":{"description":"How long a unit may take to start responding, measured from the end of the request. No other request is sent meanwhile.","pattern":"^([0-9]+([.][0-9]+)? ?[a-zµ]+ ?)+$","type":"string"},"unit_zero":{"description":"`broadcast`: all units execute a request to unit 0, and none responds. `answers`: unit 0 is an ordinary unit.","enum":["broadcast","answers"],"type":"string"}},"type":"object"}
                  profile: {"description":"Name of the profile that supplies the keys that this rule leaves out. `none`: no profile.","type":"string"}
                  protocol: {"description":"`modbus`: the device is a Modbus RTU bus. The agent queues requests from all programs, and each gets only its own responses. Implies `busy: share`, and programs cannot change line settings or modem lines. Empty: bytes pass through unchanged.","enum":["modbus"],"type":"string"}
                  rs485: {"description":"Half-duplex RS-485, where RTS switches between sending and receiving.","properties":{"after_send":{"description":"Time from the last bit to the change of RTS, in whole milliseconds.","pattern":"^([0-9]+([.][0-9]+)? ?[a-zµ]+ ?)+$","type":"string"},"before_send":{"description":"Time from the change of RTS to the first bit, in whole milliseconds.","pattern":"^([0-9]+([.][0-9]+)? ?[a-zµ]+ ?)+$","type":"string"},"on":{"description":"Whether RS-485 is on. The driver has to support it.","type":"boolean"},"receive_during_send":{"description":"Whether the port also receives what it sends.","type":"boolean"},"rts_after_send":{"description":"State of RTS while not sending.","enum":["on","off",true,false],"x-kubernetes-preserve-unknown-fields":true},"rts_on_send":{"description":"State of RTS while sending.","enum":["on","off",true,false],"x-kubernetes-preserve-unknown-fields":true},"terminate":{"description":"Whether the port's terminating resistor is on, if it has one.","type":"boolean"},"true":{"description":"Whether RS-485 is on. The driver has to support it.","type":"boolean"}},"type":"object"}
                  rts: {"description":"State of RTS after the port is opened.","enum":["on","off",true,false],"x-kubernetes-preserve-unknown-fields":true}
                  standby: {"description":"Enables failover between hosts whose rules have this key and the same name and connect. One connects to the gateway, and another takes over if it fails. `true` trusts every member to stand by. A list of NodeIDs or names of Kubernetes nodes trusts only those. Requires a name without a template, and raises hold to at least `1m`.","x-kubernetes-preserve-unknown-fields":true}
                  when_silent: {"description":"`replug`: replug a device, or reconnect to its gateway, when expect is exceeded. This happens at most three times an hour, never for a board or printer, and not within 10 minutes of a reset or a change of baud rate or modem lines. Empty: silence is only reported.","enum":["replug"],"type":"string"}
              hardware:
                type: string
                description: The stick that has this name. Leave it out if there is a rule. If a different stick takes the name, no pod can use it. Change this field to accept a different stick on all nodes.
              namespaces:
                type: array
                items: {type: string}
                description: Namespaces whose pods may use the device. Empty means all.
              service:
                type: boolean
                description: Pods in these namespaces can also reach the device over TCP, at NAME.serialspan:6638. A Modbus bus also has Modbus TCP at port 502.
              busy:
                type: string
                enum: [kick, refuse, wait, share]
                description: What happens when a second client connects to the Service on the same node. The default is kick. With share, all clients use the device together.
              assist:
                type: string
                enum: [zwave, zigbee]
                description: The pod's node responds on behalf of a Z-Wave or Silicon Labs Zigbee stick, so that the application survives an outage. A running pod keeps its setting.
              answer_within:
                type: string
                maxLength: 16
                pattern: '^([0-9]+(\.[0-9]+)?(ms|s|m))+$'
                x-kubernetes-validations:
                - {rule: "duration(self) >= duration('10ms') && duration(self) <= duration('1m')", message: 'use 10ms to 1m, a little less than the timeout of the application'}
                description: How long a Modbus response may take, such as 2500ms. A running pod keeps its setting.
              evict:
                type: boolean
                description: Evicts a pod when its device is unplugged, or when the device's host has been offline for 5 minutes (or for the hold time, if that is longer). Otherwise it keeps its terminal and waits. Needs Kubernetes 1.36 for a pod with a claim, and 1.37.2 for a pod with a limit.
          status:
            type: object
            properties:
              kind: {type: string}
              node: {type: string, description: 'Host with the stick, or the last one that had it.'}
              nodeID: {type: string, description: NodeID of that host. A stick without a unique serial number is accepted only on that host.}
              hardware: {type: string, description: The spec.hardware that node and nodeID refer to.}
              standby: {type: string, description: 'The hosts that may take a gateway over from that host: all, or NodeIDs.'}
              user: {type: string, description: 'Pod that has the device. If none has it, the host that uses it.'}
              port: {type: integer, description: TCP port on which the pods of the plugin serve the device.}
              modbusPort: {type: integer, description: The same for Modbus TCP. 0 means that the device is not a Modbus bus.}
              conditions:
                type: array
                items:
                  type: object
                  properties:
                    type: {type: string}
                    status: {type: string}
                    reason: {type: string}
                    message: {type: string}
                    lastTransitionTime: {type: string, format: date-time}
---
# Source: serialspan/templates/crd.yaml
# Each node's plugin writes one of these objects, with the identity and the problems of its agent.
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  name: serialhosts.serialspan.io
  labels:
    app.kubernetes.io/name: serialspan
    app.kubernetes.io/instance: "serialspan"
    app.kubernetes.io/component: controller
    app.kubernetes.io/version: "0.13.0"
spec:
  group: serialspan.io
  scope: Cluster
  names: {kind: SerialHost, plural: serialhosts, singular: serialhost}
  versions:
  - name: v1alpha1
    served: true
    storage: true
    additionalPrinterColumns:
    - {name: Version, type: string, jsonPath: .status.version}
    - {name: Members, type: integer, jsonPath: .status.members}
    - {name: Problems, type: string, jsonPath: .status.codes}
    - {name: NodeID, type: string, jsonPath: .status.nodeID, priority: 1}
    schema:
      openAPIV3Schema:
        type: object
        properties:
          status:
            type: object
            properties:
              nodeID: {type: string, description: The NodeID of the node's agent. It stays while the agent is down.}
              previousNodeIDs:
                type: array
                items: {type: string}
                description: The NodeIDs that the node had before it lost its state. The agents ignore their devices while they are offline.
              version: {type: string, description: The version of the agent.}
              members: {type: integer, description: 'How many members the agent sees online, including itself.'}
              codes: {type: string, description: The codes of the problems.}
              problems:
                type: array
                description: What serialspan status reports on the node.
                items:
                  type: object
                  properties:
                    code: {type: string}
                    device: {type: string, description: 'The SerialDevice, if the problem is about its rule or its pod.'}
                    message: {type: string}
              unpublished:
                type: array
                description: The serial ports that the node does not publish.
                items:
                  type: object
                  properties:
                    match: {type: string, description: The value for spec.rule.match of a SerialDevice.}
                    product: {type: string}
                    reason: {type: string}

---
# Source: serialspan/templates/controller.yaml
# This role owns all objects of the controller, so that Kubernetes removes them with it.
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: serialspan
  labels:
    app.kubernetes.io/name: serialspan
    app.kubernetes.io/instance: "serialspan"
    app.kubernetes.io/component: controller
    app.kubernetes.io/version: "0.13.0"
rules:
- {apiGroups: [serialspan.io], resources: [serialdevices, serialdevices/status], verbs: [get, list, watch, create, patch]}
- {apiGroups: [serialspan.io], resources: [serialhosts], verbs: [list, watch]}
- {apiGroups: [resource.k8s.io], resources: [deviceclasses], verbs: [get, list, create, patch, delete]}
- {apiGroups: [resource.k8s.io], resources: [resourceslices], verbs: [get, list, watch, create, update, patch, delete]}
- {apiGroups: [resource.k8s.io], resources: [resourceclaims], verbs: [list, watch]} # which pod has which device
- {apiGroups: [events.k8s.io], resources: [events], verbs: [create]}
- {apiGroups: [rbac.authorization.k8s.io], resources: [clusterroles], resourceNames: [serialspan], verbs: [get]}
---
# Source: serialspan/templates/controller.yaml
# Everybody who may view a namespace may view the devices.
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: serialspan-view
  labels:
    app.kubernetes.io/name: serialspan
    app.kubernetes.io/instance: "serialspan"
    app.kubernetes.io/component: controller
    app.kubernetes.io/version: "0.13.0"
    rbac.authorization.k8s.io/aggregate-to-view: "true"
rules:
- {apiGroups: [serialspan.io], resources: [serialdevices], verbs: [get, list, watch]}
---
# Source: serialspan/templates/plugin.yaml
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: serialspan-plugin
  labels:
    app.kubernetes.io/name: serialspan
    app.kubernetes.io/instance: "serialspan"
    app.kubernetes.io/component: plugin
    app.kubernetes.io/version: "0.13.0"
rules:
- {apiGroups: [resource.k8s.io], resources: [resourceclaims], verbs: [get]}
- {apiGroups: [serialspan.io], resources: [serialdevices], verbs: [list, watch]} # which stick a name means
- {apiGroups: [serialspan.io], resources: [serialhosts], verbs: [list, watch, create, patch]} # a policy limits it to its own
---
# Source: serialspan/templates/controller.yaml
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: serialspan
  labels:
    app.kubernetes.io/name: serialspan
    app.kubernetes.io/instance: "serialspan"
    app.kubernetes.io/component: controller
    app.kubernetes.io/version: "0.13.0"
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: serialspan}
subjects: [{kind: ServiceAccount, name: controller, namespace: serialspan}]
---
# Source: serialspan/templates/plugin.yaml
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: serialspan-plugin
  labels:
    app.kubernetes.io/name: serialspan
    app.kubernetes.io/instance: "serialspan"
    app.kubernetes.io/component: plugin
    app.kubernetes.io/version: "0.13.0"
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: serialspan-plugin}
subjects: [{kind: ServiceAccount, name: plugin, namespace: serialspan}]
---
# Source: serialspan/templates/controller.yaml
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: controller
  namespace: serialspan
  labels:
    app.kubernetes.io/name: serialspan
    app.kubernetes.io/instance: "serialspan"
    app.kubernetes.io/component: controller
    app.kubernetes.io/version: "0.13.0"
rules:
- {apiGroups: [""], resources: [services], verbs: [get, list, create, patch, delete]}
- {apiGroups: [networking.k8s.io], resources: [networkpolicies], verbs: [get, list, create, patch, delete]}
- {apiGroups: [""], resources: [secrets], resourceNames: [serialspan], verbs: [get, update]}
- {apiGroups: [""], resources: [secrets], verbs: [create]}
---
# Source: serialspan/templates/controller.yaml
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: controller
  namespace: serialspan
  labels:
    app.kubernetes.io/name: serialspan
    app.kubernetes.io/instance: "serialspan"
    app.kubernetes.io/component: controller
    app.kubernetes.io/version: "0.13.0"
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: controller}
subjects: [{kind: ServiceAccount, name: controller, namespace: serialspan}]
---
# Source: serialspan/templates/agent.yaml
# Agents find each other by this name.
apiVersion: v1
kind: Service
metadata:
  name: serialspan-agents
  namespace: serialspan
  labels:
    app.kubernetes.io/name: serialspan
    app.kubernetes.io/instance: "serialspan"
    app.kubernetes.io/component: agent
    app.kubernetes.io/version: "0.13.0"
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector: {serialspan.io/part: agent}
  ports: [{name: mesh, port: 51821, protocol: UDP}]
---
# Source: serialspan/templates/agent.yaml
apiVersion: apps/v1
kind: DaemonSet
metadata:
  name: agent
  namespace: serialspan
  labels:
    app.kubernetes.io/name: serialspan
    app.kubernetes.io/instance: "serialspan"
    app.kubernetes.io/component: agent
    app.kubernetes.io/version: "0.13.0"
spec:
  selector: {matchLabels: {serialspan.io/part: agent}}
  # One node after another. Two agents can't run on a node at the same time: it has one UDP port and one identity.
  updateStrategy: {rollingUpdate: {maxUnavailable: 1}}
  minReadySeconds: 5
  template:
    metadata:
      labels:
        app.kubernetes.io/component: "agent"
        app.kubernetes.io/instance: "serialspan"
        app.kubernetes.io/name: "serialspan"
        serialspan.io/part: "agent"
      annotations:
        serialspan.io/configuration: "160b8cffea213697"
    spec:
      hostNetwork: true # KubeSpan, and one UDP port that hosts outside can reach
      hostPID: true # to see which program of the node has a port open
      dnsPolicy: ClusterFirstWithHostNet
      automountServiceAccountToken: false
      priorityClassName: "system-node-critical"
      terminationGracePeriodSeconds: 10
      nodeSelector:
        {}
      affinity:
        nodeAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
            nodeSelectorTerms:
            - matchExpressions:
              - key: extensions.talos.dev/serialspan
                operator: DoesNotExist
      tolerations:
        - operator: Exists
      containers:
      - name: agent
        image: ghcr.io/serialspan/serialspan:0.13.0
        imagePullPolicy: IfNotPresent
        env:
        - {name: SERIALSPAN_CONFIG, value: /etc/serialspan/serialspan.yaml}
        - {name: SERIALSPAN_NODE_NAME, valueFrom: {fieldRef: {fieldPath: spec.nodeName}}}
        - {name: SERIALSPAN_SECRET, valueFrom: {secretKeyRef: {name: serialspan, key: secret}}}
        - {name: SERIALSPAN_CLUSTER_SECRET_FILE, value: /var/lib/serialspan/secret/cluster.secret}
        - {name: SERIALSPAN_AWAIT_DECLARED, value: "true"}
        # Succeeds whenever the agent responds, regardless of its peers, devices and problems.
        readinessProbe:
          exec: {command: [/serialspan, nodes, --socket=/run/serialspan/agent.sock]}
          periodSeconds: 10
          timeoutSeconds: 5
        resources:
          limits:
            memory: 128Mi
          requests:
            cpu: 10m
            memory: 32Mi
        securityContext:
          runAsUser: 0
          privileged: true # needed to open serial ports that are plugged in later
          readOnlyRootFilesystem: true
        volumeMounts:
        - {name: config, mountPath: /etc/serialspan, readOnly: true}
        - {name: state, mountPath: /var/lib/serialspan}
        - {name: secret, mountPath: /var/lib/serialspan/secret}
        - {name: keys, mountPath: /etc/serialspan-keys, readOnly: true}
        - {name: run, mountPath: /run/serialspan}
        - {name: dev, mountPath: /dev}
        - {name: machine-id, mountPath: /etc/machine-id, readOnly: true}
      volumes:
      - {name: config, configMap: {name: serialspan}}
      - {name: state, hostPath: {path: /var/lib/serialspan, type: DirectoryOrCreate}}
      - {name: secret, hostPath: {path: /var/lib/serialspan/secret, type: DirectoryOrCreate}} # the controller reads it
      - {name: keys, secret: {secretName: serialspan, defaultMode: 256, optional: true}} # for the key_file of a rule
      - {name: run, hostPath: {path: /run/serialspan}}
      - {name: dev, hostPath: {path: /dev}}
      - {name: machine-id, hostPath: {path: /etc/machine-id, type: FileOrCreate}} # to notice a state folder of another host
---
# Source: serialspan/templates/plugin.yaml
apiVersion: apps/v1
kind: DaemonSet
metadata:
  name: plugin
  namespace: serialspan
  labels:
    app.kubernetes.io/name: serialspan
    app.kubernetes.io/instance: "serialspan"
    app.kubernetes.io/component: plugin
    app.kubernetes.io/version: "0.13.0"
spec:
  selector: {matchLabels: {serialspan.io/part: plugin}}
  updateStrategy: {rollingUpdate: {maxSurge: 1, maxUnavailable: 0}} # so that the next pod can take over the open terminals
  template:
    metadata:
      labels:
        app.kubernetes.io/component: "plugin"
        app.kubernetes.io/instance: "serialspan"
        app.kubernetes.io/name: "serialspan"
        serialspan.io/part: "plugin"
    spec:
      serviceAccountName: plugin
      priorityClassName: "system-node-critical"
      terminationGracePeriodSeconds: 10
      nodeSelector:
        {}
      tolerations:
        - operator: Exists
      containers:
      - name: plugin
        image: ghcr.io/serialspan/serialspan:0.13.0
        imagePullPolicy: IfNotPresent
        command: [/serialspan-kube, plugin, --kubelet=/var/lib/kubelet, --cdi=/run/cdi]
        env: [{name: SERIALSPAN_CONTROL_SOCKET, value: /host/run/serialspan/agent.sock}]
        readinessProbe: {tcpSocket: {port: 9647}, periodSeconds: 1}
        resources:
          limits:
            memory: 128Mi
          requests:
            cpu: 5m
            memory: 32Mi
        securityContext:
          runAsUser: 0
          privileged: true # needed to mount terminals that other pods see
          readOnlyRootFilesystem: true
        volumeMounts:
        - {name: host-run, mountPath: /host/run, readOnly: true} # the whole folder: the agent's folder in it may be removed and made again
        - {name: plugins, mountPath: /var/lib/kubelet/plugins/serialspan.io, mountPropagation: Bidirectional}
        - {name: registry, mountPath: /var/lib/kubelet/plugins_registry}
        - {name: cdi, mountPath: /run/cdi}
      volumes:
      - {name: host-run, hostPath: {path: /run}}
      - {name: plugins, hostPath: {path: /var/lib/kubelet/plugins/serialspan.io, type: DirectoryOrCreate}}
      - {name: registry, hostPath: {path: /var/lib/kubelet/plugins_registry, type: Directory}}
      - {name: cdi, hostPath: {path: /run/cdi}} # no type: the container runtime makes the folder

---
# Source: serialspan/templates/controller.yaml
apiVersion: apps/v1
kind: Deployment
metadata:
  name: controller
  namespace: serialspan
  labels:
    app.kubernetes.io/name: serialspan
    app.kubernetes.io/instance: "serialspan"
    app.kubernetes.io/component: controller
    app.kubernetes.io/version: "0.13.0"
spec:
  replicas: 1
  # The old pod is told to end first. Recreate would also wait for it, and for ever if its node is dead.
  strategy: {type: RollingUpdate, rollingUpdate: {maxSurge: 0, maxUnavailable: 1}}
  selector: {matchLabels: {serialspan.io/part: controller}}
  template:
    metadata:
      labels:
        app.kubernetes.io/component: "controller"
        app.kubernetes.io/instance: "serialspan"
        app.kubernetes.io/name: "serialspan"
        serialspan.io/part: "controller"
    spec:
      serviceAccountName: controller
      nodeSelector:
        {}
      tolerations:
      - {key: node-role.kubernetes.io/control-plane, operator: Exists, effect: NoSchedule}
      - {key: node-role.kubernetes.io/master, operator: Exists, effect: NoSchedule}
      - {key: CriticalAddonsOnly, operator: Exists}
      - {key: node.kubernetes.io/unreachable, operator: Exists, effect: NoExecute, tolerationSeconds: 30}
      - {key: node.kubernetes.io/not-ready, operator: Exists, effect: NoExecute, tolerationSeconds: 30}
      containers:
      - name: controller
        image: ghcr.io/serialspan/serialspan:0.13.0
        imagePullPolicy: IfNotPresent
        command:
        - /serialspan-kube
        - controller
        - --secret=serialspan
        - --secret-file=/secret/cluster.secret
        env:
        - {name: SERIALSPAN_CONTROL_SOCKET, value: /run/serialspan/agent.sock}
        resources:
          limits:
            memory: 128Mi
          requests:
            cpu: 5m
            memory: 32Mi
        securityContext:
          runAsUser: 0 # only root can read the agent's files
          allowPrivilegeEscalation: false
          readOnlyRootFilesystem: true
          capabilities: {drop: [ALL]}
          seccompProfile: {type: RuntimeDefault}
        volumeMounts:
        - {name: run, mountPath: /run/serialspan, readOnly: true}
        - {name: secret, mountPath: /secret, readOnly: true}
      volumes:
      - {name: run, hostPath: {path: /run/serialspan}}
      - {name: secret, hostPath: {path: /var/lib/serialspan/secret, type: DirectoryOrCreate}}

---
# Source: serialspan/templates/policy.yaml
# A device goes to one pod at a time, and only to pods of the namespaces in its SerialDevice. The API server
# checks this when the scheduler reserves a claim for a pod. Pods may always give a device back.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: serialspan.io
  labels:
    app.kubernetes.io/name: serialspan
    app.kubernetes.io/instance: "serialspan"
    app.kubernetes.io/component: plugin
    app.kubernetes.io/version: "0.13.0"
spec:
  failurePolicy: Fail
  paramKind: {apiVersion: serialspan.io/v1alpha1, kind: SerialDevice}
  matchConstraints:
    resourceRules:
    - {apiGroups: [resource.k8s.io], apiVersions: ["*"], operations: [UPDATE], resources: [resourceclaims/status]}
  matchConditions:
  - name: has-a-device-of-ours
    expression: object.status.?allocation.devices.results.orValue([]).exists(r, r.driver == 'serialspan.io')
  - name: lets-a-pod-in
    expression: size(object.status.?reservedFor.orValue([])) > size(oldObject.?status.reservedFor.orValue([]))
  validations:
  - expression: size(object.status.reservedFor) == 1
    message: a serial device serves one pod at a time; give each pod its own claim with resourceClaimTemplateName
  - expression: >-
      !object.status.allocation.devices.results.exists(r, r.driver == 'serialspan.io' && r.device == params.metadata.name) ||
      size(params.?spec.namespaces.orValue([])) == 0 || object.metadata.namespace in params.spec.namespaces
    messageExpression: >-
      'serial device ' + params.metadata.name + ' is not available to pods in namespace ' + object.metadata.namespace +
      '; an administrator can add it to spec.namespaces of the SerialDevice'
---
# Source: serialspan/templates/policy.yaml
# A plugin may write only the SerialHost of its own node.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: serialhosts.serialspan.io
  labels:
    app.kubernetes.io/name: serialspan
    app.kubernetes.io/instance: "serialspan"
    app.kubernetes.io/component: plugin
    app.kubernetes.io/version: "0.13.0"
spec:
  failurePolicy: Fail
  matchConstraints:
    resourceRules:
    - {apiGroups: [serialspan.io], apiVersions: ["*"], operations: [CREATE, UPDATE], resources: [serialhosts]}
  matchConditions:
  - {name: is-a-plugin, expression: "request.userInfo.username == 'system:serviceaccount:serialspan:plugin'"}
  validations:
  - expression: request.userInfo.?extra[?'authentication.kubernetes.io/node-name'].orValue([]) == [object.metadata.name]
    message: a plugin may write only the SerialHost of its own node
---
# Source: serialspan/templates/policy.yaml
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: serialspan.io
  labels:
    app.kubernetes.io/name: serialspan
    app.kubernetes.io/instance: "serialspan"
    app.kubernetes.io/component: plugin
    app.kubernetes.io/version: "0.13.0"
spec:
  policyName: serialspan.io
  validationActions: [Deny]
  paramRef: {selector: {}, parameterNotFoundAction: Allow}
---
# Source: serialspan/templates/policy.yaml
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: serialhosts.serialspan.io
  labels:
    app.kubernetes.io/name: serialspan
    app.kubernetes.io/instance: "serialspan"
    app.kubernetes.io/component: plugin
    app.kubernetes.io/version: "0.13.0"
spec: {policyName: serialhosts.serialspan.io, validationActions: [Deny]}
