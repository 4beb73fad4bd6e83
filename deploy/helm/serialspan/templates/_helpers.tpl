{{- define "serialspan.image" -}}
image: {{ .Values.image.repository }}:{{ .Values.image.tag | default .Chart.AppVersion }}
imagePullPolicy: {{ .Values.image.pullPolicy }}
{{- end }}

{{- define "serialspan.url" -}}
wss://{{ .Values.websocket.host }}{{ .Values.websocket.path }}
{{- end }}

{{- /*
agent.affinity, narrowed to websocket.node for the hub, and to the other nodes otherwise. A node needs to match only one
of the terms, so each term gets the condition.
*/ -}}
{{- define "serialspan.affinity" -}}
{{- $affinity := deepCopy (.Values.agent.affinity | default dict) }}
{{- with .Values.websocket.node }}
{{- $name := dict "key" "metadata.name" "operator" (ternary "In" "NotIn" $.isHub) "values" (list .) }}
{{- $nodes := $affinity.nodeAffinity | default dict }}
{{- $terms := ($nodes.requiredDuringSchedulingIgnoredDuringExecution | default dict).nodeSelectorTerms | default (list dict) }}
{{- range $terms }}
{{- $_ := set . "matchFields" (append (.matchFields | default list) $name) }}
{{- end }}
{{- $_ := set $affinity "nodeAffinity" (set $nodes "requiredDuringSchedulingIgnoredDuringExecution" (dict "nodeSelectorTerms" $terms)) }}
{{- end }}
{{- toYaml $affinity }}
{{- end }}

{{- define "serialspan.secret" -}}
{{ .Values.agent.secretName | default "serialspan" }}
{{- end }}

{{- /*
The folder of the agent's socket. Without a type the container runtime makes it, with an SELinux label that lets pods
write there. A folder that the kubelet makes has the label of /run.
*/ -}}
{{- define "serialspan.run" -}}
{name: run, hostPath: {path: /run/serialspan}}
{{- end }}

{{- /* Pods can claim devices since Kubernetes 1.34. "helm template" assumes the API for every --kube-version. */ -}}
{{- define "serialspan.claims" -}}
{{ if and (semverCompare ">=1.34.0-0" .Capabilities.KubeVersion.Version) (.Capabilities.APIVersions.Has "resource.k8s.io/v1") }}yes{{ end }}
{{- end }}

{{- /* A container without any rights besides the agent's socket. */ -}}
{{- define "serialspan.unprivileged" -}}
allowPrivilegeEscalation: false
readOnlyRootFilesystem: true
capabilities: {drop: [ALL]}
seccompProfile: {type: RuntimeDefault}
{{- end }}
