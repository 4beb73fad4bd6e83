{{- /* Helm parses the values before a template sees them, so an unquoted 0660 arrives as 432, and 0001 as 1. */ -}}

{{- /*
Restores each "mode" below the argument, in place. 256 to 511 are 0400 to 0777. The exceptions are more likely to be
octal modes without their leading zero.
*/ -}}
{{- define "serialspan.restoreModes" -}}
{{- if kindIs "map" . }}
{{- $isNumber := and (not (kindIs "string" .mode)) (regexMatch `^\d{3}$` (toString .mode)) }}
{{- $mode := int .mode }}
{{- if and $isNumber (ge $mode 256) (le $mode 511) (not (has $mode (list 400 440 444))) }}
{{- $_ := set . "mode" (printf "%04o" $mode) }}
{{- end }}
{{- end }}
{{- if or (kindIs "map" .) (kindIs "slice" .) }}
{{- range . }}{{ with . }}{{ include "serialspan.restoreModes" . }}{{ end }}{{ end }}
{{- end }}
{{- end }}

{{- /* One line for each serial, vid or pid below the argument that is a number. Its original spelling is lost. */ -}}
{{- define "serialspan.numericIDs" -}}
{{- if or (kindIs "map" .) (kindIs "slice" .) }}
{{- range $key, $value := . }}
{{- if and (has $key (list "serial" "vid" "pid")) (has (kindOf $value) (list "float64" "int64" "int")) }}
  {{ $key }}: {{ toJson $value }}
{{- else if $value }}
{{- include "serialspan.numericIDs" $value }}
{{- end }}
{{- end }}
{{- end }}
{{- end }}
