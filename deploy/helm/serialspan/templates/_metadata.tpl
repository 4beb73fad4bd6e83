{{- /*
Kubernetes's recommended labels for an object, as a block for its metadata. The argument is (list $ COMPONENT).
Never use them in a selector: an upgrade cannot change the selector of a DaemonSet or Deployment.
*/ -}}
{{- define "serialspan.labels" -}}
{{- $root := first . -}}
labels:
  app.kubernetes.io/name: serialspan
  app.kubernetes.io/instance: {{ quote $root.Release.Name }}
  app.kubernetes.io/component: {{ last . }}
  app.kubernetes.io/version: {{ $root.Chart.AppVersion | replace "+" "_" | trunc 63 | trimAll "-_." | quote }}
  app.kubernetes.io/managed-by: {{ $root.Release.Service }}
{{- end }}

{{- /*
The labels and annotations of a pod. The argument is a dict with root and component, and optionally with the chart's own
labels and annotations for this pod. The version is left out, so that it does not restart pods whose image.tag is pinned.
*/ -}}
{{- define "serialspan.podMetadata" -}}
{{- $recommended := dict "app.kubernetes.io/name" "serialspan" "app.kubernetes.io/instance" .root.Release.Name "app.kubernetes.io/component" .component }}
{{- $own := merge $recommended (.labels | default dict) -}}
labels: {{- include "serialspan.withUserKeys" (list $own .root.Values.podLabels) | nindent 2 }}
{{- with include "serialspan.withUserKeys" (list .annotations .root.Values.podAnnotations) }}
annotations: {{- nindent 2 . }}
{{- end }}
{{- end }}

{{- /*
Merges two maps, (list OWN USER), into lines of YAML. The chart's own keys win. All keys in serialspan.io/ are reserved,
because they could add a pod to a different component's selector.
*/ -}}
{{- define "serialspan.withUserKeys" -}}
{{- $merged := deepCopy (first . | default dict) }}
{{- range $key, $value := last . }}
{{- if not (or (hasKey $merged $key) (hasPrefix "serialspan.io/" $key)) }}
{{- $_ := set $merged $key $value }}
{{- end }}
{{- end }}
{{- /* Not toYaml, which drops the final newline of the last value. */}}
{{- $lines := list }}
{{- range $key, $value := $merged }}
{{- $lines = append $lines (printf "%s: %s" (toYaml $key) (toJson $value)) }}
{{- end }}
{{- join "\n" $lines }}
{{- end }}
