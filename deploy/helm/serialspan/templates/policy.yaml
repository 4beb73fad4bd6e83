{{- if include "serialspan.claims" . }}
# A device goes to one pod at a time, and only to pods of the namespaces in its SerialDevice. The API server
# checks this when the scheduler reserves a claim for a pod. Pods may always give a device back.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: serialspan.io
  {{- include "serialspan.labels" (list $ "plugin") | nindent 2 }}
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
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: serialspan.io
  {{- include "serialspan.labels" (list $ "plugin") | nindent 2 }}
spec:
  policyName: serialspan.io
  validationActions: [Deny]
  paramRef: {selector: {}, parameterNotFoundAction: Allow}
---
# A plugin may write only the SerialHost of its own node.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: serialhosts.serialspan.io
  {{- include "serialspan.labels" (list $ "plugin") | nindent 2 }}
spec:
  failurePolicy: Fail
  matchConstraints:
    resourceRules:
    - {apiGroups: [serialspan.io], apiVersions: ["*"], operations: [CREATE, UPDATE], resources: [serialhosts]}
  matchConditions:
  - {name: is-a-plugin, expression: "request.userInfo.username == 'system:serviceaccount:{{ .Release.Namespace }}:plugin'"}
  validations:
  - expression: request.userInfo.?extra[?'authentication.kubernetes.io/node-name'].orValue([]) == [object.metadata.name]
    message: a plugin may write only the SerialHost of its own node
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: serialhosts.serialspan.io
  {{- include "serialspan.labels" (list $ "plugin") | nindent 2 }}
spec: {policyName: serialhosts.serialspan.io, validationActions: [Deny]}
{{- end }}
