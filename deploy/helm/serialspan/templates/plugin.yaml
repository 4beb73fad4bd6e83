{{- $claims := include "serialspan.claims" . }}
{{- if or $claims .Values.service.enabled }}
apiVersion: v1
kind: ServiceAccount
metadata:
  name: plugin
  namespace: {{ .Release.Namespace }}
  {{- include "serialspan.labels" (list $ "plugin") | nindent 2 }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: serialspan-plugin
  {{- include "serialspan.labels" (list $ "plugin") | nindent 2 }}
rules:
- {apiGroups: [resource.k8s.io], resources: [resourceclaims], verbs: [get]}
- {apiGroups: [serialspan.io], resources: [serialdevices], verbs: [list, watch]} # which stick a name means
- {apiGroups: [serialspan.io], resources: [serialhosts], verbs: [list, watch, create, patch]} # a policy limits it to its own
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: serialspan-plugin
  {{- include "serialspan.labels" (list $ "plugin") | nindent 2 }}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: serialspan-plugin}
subjects: [{kind: ServiceAccount, name: plugin, namespace: {{ .Release.Namespace }}}]
---
# Nobody may connect to these pods. The policy of a SerialDevice adds the exceptions.
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: serialspan-plugin
  namespace: {{ .Release.Namespace }}
  {{- include "serialspan.labels" (list $ "plugin") | nindent 2 }}
spec:
  podSelector: {matchLabels: {serialspan.io/part: plugin}}
  policyTypes: [Ingress]
---
apiVersion: apps/v1
kind: DaemonSet
metadata:
  name: plugin
  namespace: {{ .Release.Namespace }}
  {{- include "serialspan.labels" (list $ "plugin") | nindent 2 }}
spec:
  selector: {matchLabels: {serialspan.io/part: plugin}}
  updateStrategy: {rollingUpdate: {maxSurge: 1, maxUnavailable: 0}} # so that the next pod can take over the open terminals
  template:
    metadata:
      {{- include "serialspan.podMetadata" (dict "root" $ "component" "plugin" "labels" (dict "serialspan.io/part" "plugin")) | nindent 6 }}
    spec:
      serviceAccountName: plugin
      priorityClassName: {{ .Values.priorityClassName | default "system-node-critical" | quote }}
      terminationGracePeriodSeconds: 10
      nodeSelector: {{- toYaml .Values.nodeSelector | nindent 8 }}
      tolerations: {{- toYaml .Values.tolerations | nindent 8 }}
      {{- with .Values.imagePullSecrets }}
      imagePullSecrets: {{- toYaml . | nindent 8 }}
      {{- end }}
      containers:
      {{- if $claims }}
      - name: plugin
        {{- include "serialspan.image" . | nindent 8 }}
        command: [/serialspan-kube, plugin, --kubelet={{ .Values.plugin.kubelet }}, --cdi={{ .Values.plugin.cdi }}]
        env: [{name: SERIALSPAN_CONTROL_SOCKET, value: /host/run/serialspan/agent.sock}]
        readinessProbe: {tcpSocket: {port: 9647}, periodSeconds: 1}
        resources: {{- toYaml .Values.plugin.resources | nindent 10 }}
        securityContext:
          runAsUser: 0
          privileged: true # needed to mount terminals that other pods see
          readOnlyRootFilesystem: true
        volumeMounts:
        - {name: host-run, mountPath: /host/run, readOnly: true} # the whole folder: the agent's folder in it may be removed and made again
        - {name: plugins, mountPath: {{ .Values.plugin.kubelet }}/plugins/serialspan.io, mountPropagation: Bidirectional}
        - {name: registry, mountPath: {{ .Values.plugin.kubelet }}/plugins_registry}
        - {name: cdi, mountPath: {{ .Values.plugin.cdi }}}
      {{- end }}
      {{- if .Values.service.enabled }}
      - name: service
        {{- include "serialspan.image" . | nindent 8 }}
        command: [/serialspan-kube, service]
        env: [{name: SERIALSPAN_CONTROL_SOCKET, value: /run/serialspan/agent.sock}]
        resources: {{- toYaml .Values.service.resources | nindent 10 }}
        securityContext:
          runAsUser: 65532 # not root, so that the agent only lets it use devices
          runAsGroup: 0
          {{- include "serialspan.unprivileged" . | nindent 10 }}
        volumeMounts: [{name: run, mountPath: /run/serialspan, readOnly: true}]
      {{- end }}
      volumes:
      {{- if .Values.service.enabled }}
      - {{ include "serialspan.run" . }}
      {{- end }}
      {{- if $claims }}
      - {name: host-run, hostPath: {path: /run}}
      - {name: plugins, hostPath: {path: {{ .Values.plugin.kubelet }}/plugins/serialspan.io, type: DirectoryOrCreate}}
      - {name: registry, hostPath: {path: {{ .Values.plugin.kubelet }}/plugins_registry, type: Directory}}
      - {name: cdi, hostPath: {path: {{ .Values.plugin.cdi }}}} # no type: the container runtime makes the folder
      {{- end }}
{{- end }}
