package kube

// sysfsPolicy makes the chart's agents see the node's /opt/sys as /sys. It leaves the chart unchanged.
const sysfsPolicy = `apiVersion: admissionregistration.k8s.io/v1
kind: MutatingAdmissionPolicy
metadata: {name: fake-sysfs}
spec:
  failurePolicy: Fail
  reinvocationPolicy: Never
  matchConstraints:
    objectSelector: {matchLabels: {serialspan.io/part: agent}}
    resourceRules: [{apiGroups: [""], apiVersions: [v1], operations: [CREATE], resources: [pods]}]
  mutations:
  - patchType: JSONPatch
    jsonPatch:
      expression: >-
        [JSONPatch{op: "add", path: "/spec/volumes/-", value: Object.spec.volumes{name: "sys", hostPath: Object.spec.volumes.hostPath{path: "/opt/sys/class/tty"}}},
         JSONPatch{op: "add", path: "/spec/volumes/-", value: Object.spec.volumes{name: "usb", hostPath: Object.spec.volumes.hostPath{path: "/opt/sys/devices"}}},
         JSONPatch{op: "add", path: "/spec/containers/0/volumeMounts/-", value: Object.spec.containers.volumeMounts{name: "sys", mountPath: "/sys/class/tty"}},
         JSONPatch{op: "add", path: "/spec/containers/0/volumeMounts/-", value: Object.spec.containers.volumeMounts{name: "usb", mountPath: "/sys/devices"}}]
---
apiVersion: admissionregistration.k8s.io/v1
kind: MutatingAdmissionPolicyBinding
metadata: {name: fake-sysfs}
spec: {policyName: fake-sysfs}
`

// SysfsPath is where a node must show the directory of a lab.Sysfs for UseFakeSysfs.
const SysfsPath = "/opt/sys"

// UseFakeSysfs makes the agents that the chart starts from now on find the ttys of their node's SysfsPath. They get no
// uevents, so they notice a change within 30 s.
func (c *Cluster) UseFakeSysfs() {
	c.tb.Helper()
	c.Apply(sysfsPolicy)
}
