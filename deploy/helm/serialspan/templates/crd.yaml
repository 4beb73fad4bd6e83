# With these objects people list the devices, and say who may use them.
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  name: serialdevices.serialspan.io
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
