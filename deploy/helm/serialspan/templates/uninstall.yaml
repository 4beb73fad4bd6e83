{{- /*
Argo CD 3.3 cannot finish deleting an Application whose pre-delete hook has cluster-wide objects.
It renders the chart without a cluster, so lookup finds nothing and the hook is omitted.
*/ -}}
{{- if and (include "serialspan.claims" .) (lookup "v1" "Namespace" "" "kube-system") }}
{{- $hook := dict "helm.sh/hook" "pre-delete" "helm.sh/hook-weight" "-1" "helm.sh/hook-delete-policy" "before-hook-creation,hook-succeeded" | toJson }}
# The Job has its own account, because the controller's does not exist if config-check has stopped the install.
apiVersion: v1
kind: ServiceAccount
metadata:
  name: unused
  namespace: {{ .Release.Namespace }}
  annotations: {{ $hook }}
  {{- include "serialspan.labels" (list $ "unused") | nindent 2 }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: serialspan-unused
  annotations: {{ $hook }}
  {{- include "serialspan.labels" (list $ "unused") | nindent 2 }}
rules:
- {apiGroups: [resource.k8s.io], resources: [resourceclaims], verbs: [list]}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: serialspan-unused
  annotations: {{ $hook }}
  {{- include "serialspan.labels" (list $ "unused") | nindent 2 }}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: serialspan-unused}
subjects: [{kind: ServiceAccount, name: unused, namespace: {{ .Release.Namespace }}}]
---
# Stops "helm uninstall" while pods use devices, since these pods can't end without the plugin.
apiVersion: batch/v1
kind: Job
metadata:
  name: unused
  namespace: {{ .Release.Namespace }}
  {{- include "serialspan.labels" (list $ "unused") | nindent 2 }}
  annotations:
    helm.sh/hook: pre-delete
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded,hook-failed
    helm.sh/hook-output-log-policy: hook-failed
spec:
  backoffLimit: 0
  template:
    metadata:
      {{- include "serialspan.podMetadata" (dict "root" $ "component" "unused") | nindent 6 }}
    spec:
      restartPolicy: Never
      serviceAccountName: unused
      {{- with .Values.priorityClassName }}
      priorityClassName: {{ quote . }}
      {{- end }}
      nodeSelector: {{- toYaml .Values.nodeSelector | nindent 8 }}
      tolerations: {{- include "serialspan.tolerations" . | nindent 6 }}
      {{- with .Values.imagePullSecrets }}
      imagePullSecrets: {{- toYaml . | nindent 8 }}
      {{- end }}
      containers:
      - name: unused
        {{- include "serialspan.image" . | nindent 8 }}
        command: [/serialspan-kube, unused]
        securityContext:
          {{- include "serialspan.unprivileged" . | nindent 10 }}
{{- end }}
