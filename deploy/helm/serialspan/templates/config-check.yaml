{{- if and (include "serialspan.wantsCheck" .) (not (include "serialspan.whyNoCheck" .)) }}
# Stops an install or upgrade with an invalid agent.config. A running agent would keep its last valid configuration,
# and fail only at its next start. A failed Job is kept for its log.
apiVersion: batch/v1
kind: Job
metadata:
  name: config-check
  namespace: {{ .Release.Namespace }}
  {{- include "serialspan.labels" (list $ "config-check") | nindent 2 }}
  annotations:
    helm.sh/hook: pre-install,pre-upgrade
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
    helm.sh/hook-output-log-policy: hook-failed
spec:
  backoffLimit: 0
  activeDeadlineSeconds: 270 # includes the image pull; just below Helm's default timeout
  template:
    {{- /* The pod carries the configuration, because the ConfigMap is missing or out of date while this hook runs. */}}
    {{- $annotations := dict "serialspan.io/agent-config" (include "serialspan.config" . | printf "%s\n") }}
    metadata:
      {{- include "serialspan.podMetadata" (dict "root" $ "component" "config-check" "annotations" $annotations) | nindent 6 }}
    spec:
      restartPolicy: Never
      automountServiceAccountToken: false
      {{- with .Values.priorityClassName }}
      priorityClassName: {{ quote . }}
      {{- end }}
      affinity:
        nodeAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
            nodeSelectorTerms: [{matchExpressions: [{key: kubernetes.io/os, operator: NotIn, values: [windows]}]}]
          {{- with .Values.nodeSelector }}
          # The agents' nodes may be the only ones with the image, but an upgrade must also work while they are down.
          preferredDuringSchedulingIgnoredDuringExecution:
          - weight: 100
            preference:
              matchExpressions:
              {{- range $key, $value := . }}
              - {key: {{ quote $key }}, operator: In, values: [{{ quote $value }}]}
              {{- end }}
          {{- end }}
      tolerations: {{- include "serialspan.tolerations" . | nindent 6 }}
      {{- with .Values.imagePullSecrets }}
      imagePullSecrets: {{- toYaml . | nindent 8 }}
      {{- end }}
      containers:
      - name: config-check
        {{- include "serialspan.image" . | nindent 8 }}
        args: [config, check, --skip-files, --config=/etc/serialspan/serialspan.yaml]
        env: [{name: SERIALSPAN_NODE_NAME, value: node}] # overrides node.name, as in the agents
        resources: {{- toYaml .Values.agent.resources | nindent 10 }}
        securityContext:
          {{- include "serialspan.unprivileged" . | nindent 10 }}
        volumeMounts: [{name: config, mountPath: /etc/serialspan, readOnly: true}]
      volumes:
      - name: config
        downwardAPI:
          items: [{path: serialspan.yaml, fieldRef: {fieldPath: "metadata.annotations['serialspan.io/agent-config']"}}]
{{- end }}
