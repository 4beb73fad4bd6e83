{{- $nodes := list }}
{{- range $key, $value := .Values.nodeSelector }}
{{- $nodes = append $nodes (printf "%s=%s" $key $value) }}
{{- end }}
apiVersion: v1
kind: ServiceAccount
metadata:
  name: controller
  namespace: {{ .Release.Namespace }}
  {{- include "serialspan.labels" (list $ "controller") | nindent 2 }}
---
# This role owns all objects of the controller, so that Kubernetes removes them with it.
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: serialspan
  {{- include "serialspan.labels" (list $ "controller") | nindent 2 }}
rules:
- {apiGroups: [serialspan.io], resources: [serialdevices, serialdevices/status], verbs: [get, list, watch, create, patch]}
- {apiGroups: [serialspan.io], resources: [serialhosts], verbs: [list, watch]}
- {apiGroups: [resource.k8s.io], resources: [deviceclasses], verbs: [get, list, create, patch, delete]}
- {apiGroups: [resource.k8s.io], resources: [resourceslices], verbs: [get, list, watch, create, update, patch, delete]}
- {apiGroups: [resource.k8s.io], resources: [resourceclaims], verbs: [list, watch]} # which pod has which device
- {apiGroups: [events.k8s.io], resources: [events], verbs: [create]}
- {apiGroups: [rbac.authorization.k8s.io], resources: [clusterroles], resourceNames: [serialspan], verbs: [get]}
{{- if .Values.failover.after }}
- {apiGroups: [""], resources: [nodes], verbs: [get, list, watch]}
- {apiGroups: [""], resources: [pods], verbs: [get, delete]} # of a node that is silent
{{- end }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: serialspan
  {{- include "serialspan.labels" (list $ "controller") | nindent 2 }}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: serialspan}
subjects: [{kind: ServiceAccount, name: controller, namespace: {{ .Release.Namespace }}}]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: controller
  namespace: {{ .Release.Namespace }}
  {{- include "serialspan.labels" (list $ "controller") | nindent 2 }}
rules:
- {apiGroups: [""], resources: [services], verbs: [get, list, create, patch, delete]}
- {apiGroups: [networking.k8s.io], resources: [networkpolicies], verbs: [get, list, create, patch, delete]}
{{- if .Values.agent.enabled }}
- {apiGroups: [""], resources: [secrets], resourceNames: [{{ include "serialspan.secret" . }}], verbs: [get{{ if not .Values.agent.secretName }}, update{{ end }}]}
{{- if not .Values.agent.secretName }}
- {apiGroups: [""], resources: [secrets], verbs: [create]}
{{- else }}
- {apiGroups: [""], resources: [secrets], resourceNames: [serialspan-latest], verbs: [get, create, patch]}
{{- end }}
{{- end }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: controller
  namespace: {{ .Release.Namespace }}
  {{- include "serialspan.labels" (list $ "controller") | nindent 2 }}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: controller}
subjects: [{kind: ServiceAccount, name: controller, namespace: {{ .Release.Namespace }}}]
---
# Everybody who may view a namespace may view the devices.
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: serialspan-view
  {{- include "serialspan.labels" (list $ "controller") | nindent 2 }}
    rbac.authorization.k8s.io/aggregate-to-view: "true"
rules:
- {apiGroups: [serialspan.io], resources: [serialdevices], verbs: [get, list, watch]}
---
apiVersion: apps/v1
kind: Deployment
metadata:
  name: controller
  namespace: {{ .Release.Namespace }}
  {{- include "serialspan.labels" (list $ "controller") | nindent 2 }}
spec:
  replicas: 1
  # The old pod is told to end first. Recreate would also wait for it, and for ever if its node is dead.
  strategy: {type: RollingUpdate, rollingUpdate: {maxSurge: 0, maxUnavailable: 1}}
  selector: {matchLabels: {serialspan.io/part: controller}}
  template:
    metadata:
      {{- include "serialspan.podMetadata" (dict "root" $ "component" "controller" "labels" (dict "serialspan.io/part" "controller")) | nindent 6 }}
    spec:
      serviceAccountName: controller
      {{- with .Values.priorityClassName }}
      priorityClassName: {{ quote . }}
      {{- end }}
      nodeSelector: {{- toYaml .Values.nodeSelector | nindent 8 }}
      tolerations:
      {{- include "serialspan.tolerations" . | nindent 6 }}
      - {key: node.kubernetes.io/unreachable, operator: Exists, effect: NoExecute, tolerationSeconds: 30}
      - {key: node.kubernetes.io/not-ready, operator: Exists, effect: NoExecute, tolerationSeconds: 30}
      {{- with .Values.imagePullSecrets }}
      imagePullSecrets: {{- toYaml . | nindent 8 }}
      {{- end }}
      containers:
      - name: controller
        {{- include "serialspan.image" . | nindent 8 }}
        command:
        - /serialspan-kube
        - controller
        {{- if $nodes }}
        - --nodes={{ join "," $nodes }}
        {{- end }}
        {{- if .Values.service.enabled }}
        - --services
        {{- end }}
        {{- with .Values.failover.after }}
        - --failover={{ . }}
        {{- end }}
        {{- if .Values.agent.enabled }}
        - --secret={{ include "serialspan.secret" . }}
        - --secret-file=/secret/cluster.secret
        {{- end }}
        env:
        - {name: SERIALSPAN_CONTROL_SOCKET, value: /run/serialspan/agent.sock}
        {{- if not (include "serialspan.claims" .) }}
        # Rendered for Kubernetes {{ .Capabilities.KubeVersion.Version }} without claims, so without the plugin and the admission policy.
        - {name: SERIALSPAN_KUBE_PLUGIN, value: absent}
        {{- end }}
        {{- if .Values.agent.secretName }}
        - {name: SERIALSPAN_KUBE_SECRET, value: external}
        {{- end }}
        {{- with .Values.defaultNamespaces }}
        - {name: SERIALSPAN_KUBE_NAMESPACES, value: {{ join " " . | quote }}}
        {{- end }}
        resources: {{- toYaml .Values.controller.resources | nindent 10 }}
        securityContext:
          runAsUser: 0 # only root can read the agent's files
          {{- include "serialspan.unprivileged" . | nindent 10 }}
        volumeMounts:
        - {name: run, mountPath: /run/serialspan, readOnly: true}
        {{- if .Values.agent.enabled }}
        - {name: secret, mountPath: /secret, readOnly: true}
        {{- end }}
      volumes:
      - {{ include "serialspan.run" . }}
      {{- if .Values.agent.enabled }}
      - {name: secret, hostPath: {path: /var/lib/serialspan/secret, type: DirectoryOrCreate}}
      {{- end }}
