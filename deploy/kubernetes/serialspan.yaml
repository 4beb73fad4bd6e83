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
    app.kubernetes.io/version: "0.12.0"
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
    app.kubernetes.io/version: "0.12.0"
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
    app.kubernetes.io/version: "0.12.0"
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
    app.kubernetes.io/version: "0.12.0"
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
  labels:
    app.kubernetes.io/name: serialspan
    app.kubernetes.io/instance: "serialspan"
    app.kubernetes.io/component: controller
    app.kubernetes.io/version: "0.12.0"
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
            properties:
              hardware:
                type: string
                description: The stick that has this name. If a different stick takes the name, no pod can use it. Change this field to accept a different stick on all nodes.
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
    app.kubernetes.io/version: "0.12.0"
rules:
- {apiGroups: [serialspan.io], resources: [serialdevices, serialdevices/status], verbs: [get, list, watch, create, patch]}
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
    app.kubernetes.io/version: "0.12.0"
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
    app.kubernetes.io/version: "0.12.0"
rules:
- {apiGroups: [resource.k8s.io], resources: [resourceclaims], verbs: [get]}
- {apiGroups: [serialspan.io], resources: [serialdevices], verbs: [list, watch]} # which stick a name means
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
    app.kubernetes.io/version: "0.12.0"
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
    app.kubernetes.io/version: "0.12.0"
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
    app.kubernetes.io/version: "0.12.0"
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
    app.kubernetes.io/version: "0.12.0"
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
    app.kubernetes.io/version: "0.12.0"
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
    app.kubernetes.io/version: "0.12.0"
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
        image: ghcr.io/serialspan/serialspan:0.12.0
        imagePullPolicy: IfNotPresent
        env:
        - {name: SERIALSPAN_CONFIG, value: /etc/serialspan/serialspan.yaml}
        - {name: SERIALSPAN_NODE_NAME, valueFrom: {fieldRef: {fieldPath: spec.nodeName}}}
        - {name: SERIALSPAN_SECRET, valueFrom: {secretKeyRef: {name: serialspan, key: secret}}}
        - {name: SERIALSPAN_CLUSTER_SECRET_FILE, value: /var/lib/serialspan/secret/cluster.secret}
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
        - {name: run, mountPath: /run/serialspan}
        - {name: dev, mountPath: /dev}
        - {name: machine-id, mountPath: /etc/machine-id, readOnly: true}
      volumes:
      - {name: config, configMap: {name: serialspan}}
      - {name: state, hostPath: {path: /var/lib/serialspan, type: DirectoryOrCreate}}
      - {name: secret, hostPath: {path: /var/lib/serialspan/secret, type: DirectoryOrCreate}} # the controller reads it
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
    app.kubernetes.io/version: "0.12.0"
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
        image: ghcr.io/serialspan/serialspan:0.12.0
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
    app.kubernetes.io/version: "0.12.0"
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
        image: ghcr.io/serialspan/serialspan:0.12.0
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
    app.kubernetes.io/version: "0.12.0"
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
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: serialspan.io
  labels:
    app.kubernetes.io/name: serialspan
    app.kubernetes.io/instance: "serialspan"
    app.kubernetes.io/component: plugin
    app.kubernetes.io/version: "0.12.0"
spec:
  policyName: serialspan.io
  validationActions: [Deny]
  paramRef: {selector: {}, parameterNotFoundAction: Allow}
