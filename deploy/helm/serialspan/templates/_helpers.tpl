{{- define "serialspan.image" -}}
image: {{ .Values.image.repository }}:{{ .Values.image.tag | default .Chart.AppVersion }}
imagePullPolicy: {{ .Values.image.pullPolicy }}
{{- end }}

{{- /*
"helm upgrade --reuse-values" takes the values.yaml of the installed version in place of ours. So each key that
0.1.0 lacks may be missing, and has its default in the templates too.
*/ -}}
{{- define "serialspan.url" -}}
wss://{{ .Values.websocket.host }}{{ .Values.websocket.path | default "/serialspan" }}
{{- end }}

{{- /*
agent.affinity, narrowed to websocket.node for the WebSocket host, and to the other nodes otherwise. A node needs to match only one
of the terms, so each term gets the condition.
*/ -}}
{{- define "serialspan.affinity" -}}
{{- $affinity := deepCopy (.Values.agent.affinity | default dict) }}
{{- /* A missing key is also what "affinity: null" leaves. But only the values of 0.1.0 lack both of these keys. */}}
{{- if not (or (hasKey .Values.agent "affinity") (hasKey ((.Values.websocket).ingress | default dict) "secretName")) }}
{{- $affinity = fromYaml "nodeAffinity: {requiredDuringSchedulingIgnoredDuringExecution: {nodeSelectorTerms: [{matchExpressions: [{key: extensions.talos.dev/serialspan, operator: DoesNotExist}]}]}}" }}
{{- end }}
{{- with (.Values.websocket).node }}
{{- $name := dict "key" "metadata.name" "operator" (ternary "In" "NotIn" $.acceptsWebSockets) "values" (list .) }}
{{- $nodes := $affinity.nodeAffinity | default dict }}
{{- $terms := ($nodes.requiredDuringSchedulingIgnoredDuringExecution | default dict).nodeSelectorTerms | default (list dict) }}
{{- range $terms }}
{{- $_ := set . "matchFields" (append (.matchFields | default list) $name) }}
{{- end }}
{{- $_ := set $affinity "nodeAffinity" (set $nodes "requiredDuringSchedulingIgnoredDuringExecution" (dict "nodeSelectorTerms" $terms)) }}
{{- end }}
{{- toYaml $affinity }}
{{- end }}

{{- /* The text of the agents' configuration file. */ -}}
{{- define "serialspan.config" -}}
{{- $config := deepCopy (.Values.agent.config | default dict) }}
{{- include "serialspan.restoreModes" (list $config.control $config.attachments) }}
{{- $cluster := $config.cluster | default dict }}
{{- $agents := printf "serialspan-agents.%s.svc" .Release.Namespace }}
{{- $_ := set $config "cluster" (set $cluster "join" (prepend ($cluster.join | default list) $agents)) }}
{{- with .Values.metrics.secretName }}
{{- $_ := set $config "http" (merge (dict "listen" ":9646" "token_file" "/etc/serialspan-metrics/token") ($config.http | default dict)) }}
{{- end }}
{{- if (.Values.webAdmin).secretName }}
{{- $_ := set $config "http" (merge (dict "admin_token_file" "/etc/serialspan-admin/token") ($config.http | default dict)) }}
{{- end }}
{{- toYaml $config }}
{{- end }}

{{- /* Not empty if agent.config should be checked. A missing agent.checkConfig means true. */ -}}
{{- define "serialspan.wantsCheck" -}}
{{- if and .Values.agent.enabled .Values.agent.config (ne (toString .Values.agent.checkConfig) "false") }}yes{{ end }}
{{- end }}

{{- /*
Why the Job cannot check agent.config; empty if it can. Images up to 0.4.0 lack "config check --skip-files", and a tag
such as "latest" or "2026.12.1" may be one of them. A pod's annotations are limited to 256 KiB in total.
*/ -}}
{{- define "serialspan.whyNoCheck" -}}
{{- $tag := .Values.image.tag | default "" }}
{{- $version := regexFind `^v?(0|[1-9]\d{0,8})(\.(0|[1-9]\d{0,8})){2}` $tag | default "0.0.0" }}
{{- $hasFlag := and (semverCompare ">0.4.0" $version) (le (semver $version).Major (semver .Chart.AppVersion).Major) }}
{{- if and $tag (not $hasFlag) -}}
image.tag {{ quote $tag }} does not name a release after 0.4.0
{{- else if gt (len (include "serialspan.config" .)) 250000 -}}
it is larger than 250 kB
{{- end }}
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

{{- /*
Pods can claim devices since Kubernetes 1.34, unless the cluster has turned that API off. Without a cluster, Helm lists
no kinds, and lists the APIs of the Kubernetes that it was built with. It also assumes that version: Helm 3.N has 1.(N+15).0.
*/ -}}
{{- define "serialspan.claims" -}}
{{- $version := .Capabilities.KubeVersion.Version }}
{{- $hasCluster := has "apps/v1/Deployment" .Capabilities.APIVersions }}
{{- if semverCompare ">=1.34.0-0" $version }}
{{- if or (not $hasCluster) (has "resource.k8s.io/v1" .Capabilities.APIVersions) }}yes{{ end }}
{{- else if not $hasCluster }}
{{- $helm := semver .Capabilities.HelmVersion.Version }}
{{- if and (eq $helm.Major 3) (eq $version (printf "v1.%d.0" (add $helm.Minor 15))) }}
{{- fail (printf "without a cluster this Helm assumes Kubernetes %s, where pods cannot claim devices; pass your cluster's version with --kube-version, or with kubeVersion in kustomize's helmCharts; if it really is %s, use %s1" $version $version (trimSuffix "0" $version)) }}
{{- end }}
{{- end }}
{{- end }}

{{- /*
The taints that the controller and the Jobs tolerate. No toleration without a key is among them, nor one for the
state of a node: the scheduler would choose a node that is dead or drained.
*/ -}}
{{- define "serialspan.tolerations" -}}
- {key: node-role.kubernetes.io/control-plane, operator: Exists, effect: NoSchedule}
- {key: node-role.kubernetes.io/master, operator: Exists, effect: NoSchedule}
- {key: CriticalAddonsOnly, operator: Exists}
{{- range .Values.tolerations }}
{{- if and .key (not (hasPrefix "node.kubernetes.io/" .key)) }}
- {{ toJson . }}
{{- end }}
{{- end }}
{{- range include "serialspan.ownTaints" . | splitList " " | compact }}
- {key: {{ splitList ":" . | first | quote }}, operator: Exists, effect: {{ splitList ":" . | last }}}
{{- end }}
{{- end }}

{{- /*
The taints, as KEY:EFFECT, with which people have set the nodes of nodeSelector aside. It is empty if one of these
nodes has none, since the controller can run there. Without a cluster, Helm finds no nodes.
*/ -}}
{{- define "serialspan.ownTaints" -}}
{{- $taints := list }}
{{- $hasFreeNode := false }}
{{- with $selector := .Values.nodeSelector }}
{{- range $node := (lookup "v1" "Node" "" "").items }}
{{- $isSelected := true }}
{{- range $key, $value := $selector }}
{{- $isSelected = and $isSelected (eq (dig "metadata" "labels" $key "(none)" $node) $value) }}
{{- end }}
{{- if $isSelected }}
{{- $own := list }}
{{- range ($node.spec).taints }}
{{- $taint := printf "%s:%s" .key .effect }}
{{- $isStandard := regexMatch `^(node\.kubernetes\.io/|node-role\.kubernetes\.io/(control-plane|master):NoSchedule|CriticalAddonsOnly:)` $taint }}
{{- if and (ne .effect "PreferNoSchedule") (not $isStandard) }}
{{- $own = append $own $taint }}
{{- end }}
{{- end }}
{{- $taints = concat $taints $own }}
{{- $hasFreeNode = or $hasFreeNode (empty $own) }}
{{- end }}
{{- end }}
{{- end }}
{{- if not $hasFreeNode }}{{ $taints | uniq | sortAlpha | join " " }}{{ end }}
{{- end }}

{{- /* A container without any rights besides the agent's socket. */ -}}
{{- define "serialspan.unprivileged" -}}
allowPrivilegeEscalation: false
readOnlyRootFilesystem: true
capabilities: {drop: [ALL]}
seccompProfile: {type: RuntimeDefault}
{{- end }}
