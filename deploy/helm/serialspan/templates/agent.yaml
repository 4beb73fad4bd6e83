{{- if .Values.agent.enabled }}
{{- $config := include "serialspan.config" . }}
apiVersion: v1
kind: ConfigMap
metadata:
  name: serialspan
  namespace: {{ .Release.Namespace }}
  {{- include "serialspan.labels" (list $ "agent") | nindent 2 }}
data:
  serialspan.yaml: |
    {{- $config | nindent 4 }}
---
# Agents find each other by this name.
apiVersion: v1
kind: Service
metadata:
  name: serialspan-agents
  namespace: {{ .Release.Namespace }}
  {{- include "serialspan.labels" (list $ "agent") | nindent 2 }}
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector: {serialspan.io/part: agent}
  ports: [{name: mesh, port: 51821, protocol: UDP}]
---
{{- /* The agent of websocket.node has a DaemonSet of its own: a Service can select pods by label only. */}}
{{- range $acceptsWebSockets := ternary (list false) (list false true) (empty (.Values.websocket).node) }}
{{- with $ }}
apiVersion: apps/v1
kind: DaemonSet
metadata:
  name: agent{{ if $acceptsWebSockets }}-websocket{{ end }}
  namespace: {{ .Release.Namespace }}
  {{- include "serialspan.labels" (list $ "agent") | nindent 2 }}
spec:
  selector: {matchLabels: {serialspan.io/part: agent{{ if $acceptsWebSockets }}, serialspan.io/websocket: "true"{{ end }}}}
  # One node after another. Two agents can't run on a node at the same time: it has one UDP port and one identity.
  updateStrategy: {rollingUpdate: {maxUnavailable: 1}}
  minReadySeconds: 5
  template:
    {{- $labels := dict "serialspan.io/part" "agent" }}
    {{- if $acceptsWebSockets }}
    {{- $_ := set $labels "serialspan.io/websocket" "true" }}
    {{- end }}
    {{- /* A new hash restarts the agents, so it omits the keys that an agent applies without a restart. */}}
    {{- $hash := omit (fromYaml $config) "devices" "attachments" "log" | toJson | sha256sum | trunc 16 }}
    metadata:
      {{- include "serialspan.podMetadata" (dict "root" $ "component" "agent" "labels" $labels "annotations" (dict "serialspan.io/configuration" $hash)) | nindent 6 }}
    spec:
      hostNetwork: true # KubeSpan, and one UDP port that hosts outside can reach
      hostPID: true # to see which program of the node has a port open
      dnsPolicy: ClusterFirstWithHostNet
      automountServiceAccountToken: false
      priorityClassName: {{ .Values.priorityClassName | default "system-node-critical" | quote }}
      terminationGracePeriodSeconds: 10
      nodeSelector: {{- toYaml .Values.nodeSelector | nindent 8 }}
      {{- with include "serialspan.affinity" (dict "Values" .Values "acceptsWebSockets" $acceptsWebSockets) | fromYaml }}
      affinity: {{- toYaml . | nindent 8 }}
      {{- end }}
      tolerations: {{- toYaml .Values.tolerations | nindent 8 }}
      {{- with .Values.imagePullSecrets }}
      imagePullSecrets: {{- toYaml . | nindent 8 }}
      {{- end }}
      containers:
      - name: agent
        {{- include "serialspan.image" . | nindent 8 }}
        {{- if .Values.metrics.secretName }}
        ports: [{name: metrics, containerPort: 9646}]
        {{- end }}
        env:
        - {name: SERIALSPAN_CONFIG, value: /etc/serialspan/serialspan.yaml}
        - {name: SERIALSPAN_NODE_NAME, valueFrom: {fieldRef: {fieldPath: spec.nodeName}}}
        - {name: SERIALSPAN_SECRET, valueFrom: {secretKeyRef: {name: {{ include "serialspan.secret" . }}, key: secret}}}
        - {name: SERIALSPAN_CLUSTER_SECRET_FILE, value: /var/lib/serialspan/secret/cluster.secret}
        {{- if .Values.agent.secretName }}
        - {name: SERIALSPAN_LEAVE, value: "true"} # the node may have the secret of an earlier installation
        - {name: SERIALSPAN_LATEST_SECRET, valueFrom: {secretKeyRef: {name: serialspan-latest, key: secret, optional: true}}}
        {{- end }}
        {{- if include "serialspan.claims" . }}
        - {name: SERIALSPAN_AWAIT_DECLARED, value: "true"}
        {{- end }}
        {{- if .Values.agent.identitySecretName }}
        - {name: SERIALSPAN_NODE_IDENTITY_FILE, value: /etc/serialspan-identities} # has a file for each node's name
        {{- end }}
        {{- if $acceptsWebSockets }}
        - {name: SERIALSPAN_MESH_WEBSOCKET_LISTEN, value: ":{{ .Values.websocket.port | default 8443 }}"}
        - {name: SERIALSPAN_MESH_WEBSOCKET_URL, value: {{ include "serialspan.url" . | quote }}}
        {{- end }}
        # Succeeds whenever the agent responds, regardless of its peers, devices and problems.
        {{- /* Not "wait", which an image.tag before 0.6.0 lacks. */}}
        readinessProbe:
          exec: {command: [/serialspan, nodes, --socket=/run/serialspan/agent.sock]}
          periodSeconds: 10
          timeoutSeconds: 5
        resources: {{- toYaml .Values.agent.resources | nindent 10 }}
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
        {{- if .Values.metrics.secretName }}
        - {name: metrics, mountPath: /etc/serialspan-metrics, readOnly: true}
        {{- end }}
        {{- if (.Values.webAdmin).secretName }}
        - {name: admin, mountPath: /etc/serialspan-admin, readOnly: true}
        {{- end }}
        {{- if .Values.agent.identitySecretName }}
        - {name: identities, mountPath: /etc/serialspan-identities, readOnly: true}
        {{- end }}
      volumes:
      - {name: config, configMap: {name: serialspan}}
      - {name: state, hostPath: {path: /var/lib/serialspan, type: DirectoryOrCreate}}
      - {name: secret, hostPath: {path: /var/lib/serialspan/secret, type: DirectoryOrCreate}} # the controller reads it
      - {name: keys, secret: {secretName: {{ include "serialspan.secret" . }}, defaultMode: 256, optional: true}} # for the key_file of a rule
      - {{ include "serialspan.run" . }}
      - {name: dev, hostPath: {path: /dev}}
      - {name: machine-id, hostPath: {path: /etc/machine-id, type: FileOrCreate}} # to notice a state folder of another host
      {{- with .Values.metrics.secretName }}
      - {name: metrics, secret: {secretName: {{ . }}}}
      {{- end }}
      {{- with (.Values.webAdmin).secretName }}
      - {name: admin, secret: {secretName: {{ quote . }}, defaultMode: 256, items: [{key: token, path: token}]}} # mode 0400
      {{- end }}
      {{- with .Values.agent.identitySecretName }}
      - {name: identities, secret: {secretName: {{ quote . }}, defaultMode: 256}} # mode 0400
      {{- end }}
---
{{- end }}
{{- end }}
{{- if .Values.metrics.podMonitor }}
apiVersion: monitoring.coreos.com/v1
kind: PodMonitor
metadata:
  name: serialspan
  namespace: {{ .Release.Namespace }}
  {{- include "serialspan.labels" (list $ "agent") | nindent 2 }}
spec:
  selector: {matchLabels: {serialspan.io/part: agent}}
  podMetricsEndpoints:
  - port: metrics
    path: /metrics
    authorization: {credentials: {name: {{ required "metrics.podMonitor needs metrics.secretName too" .Values.metrics.secretName }}, key: token}}
    relabelings: [{sourceLabels: [__meta_kubernetes_pod_node_name], targetLabel: node}]
---
{{- end }}
{{- end }}
