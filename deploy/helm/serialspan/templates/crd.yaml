# With these objects people list the devices, and say who may use them.
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  name: serialdevices.serialspan.io
  # An uninstall must not delete the objects, because their restrictions would go with them.
  annotations: {helm.sh/resource-policy: keep, argocd.argoproj.io/sync-options: "Delete=false,Prune=false"}
  {{- include "serialspan.labels" (list $ "controller") | nindent 2 }}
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
                  {{- include "serialspan.ruleKeys" . | nindent 18 }}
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
# Each node's plugin writes one of these objects, with the identity and the problems of its agent.
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  name: serialhosts.serialspan.io
  {{- include "serialspan.labels" (list $ "controller") | nindent 2 }}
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
