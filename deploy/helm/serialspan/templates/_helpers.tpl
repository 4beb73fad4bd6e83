{{- define "serialspan.image" -}}
image: {{ .Values.image.repository }}:{{ .Values.image.tag | default .Chart.AppVersion }}
imagePullPolicy: {{ .Values.image.pullPolicy }}
{{- end }}

{{- define "serialspan.url" -}}
wss://{{ .Values.websocket.host }}{{ .Values.websocket.path }}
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
