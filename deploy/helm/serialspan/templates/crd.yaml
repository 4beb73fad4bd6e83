# With these objects people list the devices, and say who may use them.
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata: {name: serialdevices.serialspan.io}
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
        properties:
          spec:
            type: object
            properties:
              hardware:
                type: string
                description: The stick that has this name. If another stick has the name, no pod gets it. Change it to accept another stick on all nodes.
              namespaces:
                type: array
                items: {type: string}
                description: Namespaces whose pods may have the device. Empty means all.
              service:
                type: boolean
                description: Pods of these namespaces can also reach the device by TCP, at NAME.serialspan:6638.
              evict:
                type: boolean
                description: A pod ends when its device is unplugged. Otherwise it keeps its terminal and waits.
          status:
            type: object
            properties:
              kind: {type: string}
              node: {type: string, description: 'Machine with the stick, or the last one that had it.'}
              nodeID: {type: string, description: NodeID of that machine. A stick without a unique serial number counts only there.}
              hardware: {type: string, description: The spec.hardware that node and nodeID are about.}
              user: {type: string, description: 'Pod that has the device. If none has it, the machine that uses it.'}
              port: {type: integer, description: TCP port on which the pods of the plugin serve the device.}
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
