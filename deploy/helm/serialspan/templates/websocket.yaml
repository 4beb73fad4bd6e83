{{- with .Values.websocket }}
{{- /* The defaults are for "helm upgrade --reuse-values", as in _helpers.tpl. */}}
{{- $route := .httpRoute | default dict }}
{{- $ingress := .ingress | default dict }}
{{- $path := .path | default "/serialspan" }}
{{- if or .node .host $route.parentRefs }}
{{- if not $.Values.agent.enabled }}
{{- fail "websocket needs the chart's agents; with agent.enabled: false, set mesh.websocket on the node itself" }}
{{- end }}
{{- $_ := required "websocket.httpRoute needs websocket.node and websocket.host too" (or .node .host) }}
{{- $_ := required "websocket.host needs websocket.node too" .node }}
{{- $_ := required "websocket.node needs websocket.host too" .host }}
{{- $url := include "serialspan.url" $ }}
{{- if gt (len $url) 56 }}
{{- fail (printf "websocket: the URL %s has %d bytes, and at most 56 fit; use a shorter host or path" $url (len $url)) }}
{{- end }}
apiVersion: v1
kind: Service
metadata:
  name: serialspan-websocket
  namespace: {{ $.Release.Namespace }}
  {{- include "serialspan.labels" (list $ "agent") | nindent 2 }}
spec:
  publishNotReadyAddresses: true # hosts can reconnect to a restarted agent without waiting for its probe
  selector: {serialspan.io/part: agent, serialspan.io/websocket: "true"}
  {{- /* Some Gateways pass a WebSocket only with appProtocol. */}}
  ports: [{name: websocket, port: 80, targetPort: {{ .port | default 8443 }}{{ if $route.parentRefs }}, appProtocol: kubernetes.io/ws{{ end }}}]
{{- if $route.parentRefs }}
---
apiVersion: gateway.networking.k8s.io/v1
kind: HTTPRoute
metadata:
  name: serialspan-websocket
  namespace: {{ $.Release.Namespace }}
  {{- include "serialspan.labels" (list $ "agent") | nindent 2 }}
  annotations: {{ toJson ($route.annotations | default dict) }}
spec:
  {{- /* The defaults of the API are written out. Otherwise Argo CD shows them as a difference. */}}
  parentRefs:
  {{- range $route.parentRefs }}
  - {{ toJson (mergeOverwrite (dict "group" "gateway.networking.k8s.io" "kind" "Gateway") .) }}
  {{- end }}
  hostnames: [{{ quote .host }}]
  rules:
  - matches: [{path: {type: PathPrefix, value: {{ quote $path }}}}]
    backendRefs: [{group: "", kind: Service, name: serialspan-websocket, port: 80, weight: 1}]
{{- end }}
{{- if dig "enabled" true $ingress }}
---
apiVersion: networking.k8s.io/v1
kind: Ingress
metadata:
  name: serialspan-websocket
  namespace: {{ $.Release.Namespace }}
  {{- include "serialspan.labels" (list $ "agent") | nindent 2 }}
  annotations: {{ toJson ($ingress.annotations | default dict) }}
spec:
  {{- with $ingress.className }}
  ingressClassName: {{ quote . }}
  {{- end }}
  tls:
  - hosts: [{{ quote .host }}]
    {{- with $ingress.secretName }}
    secretName: {{ quote . }}
    {{- end }}
  rules:
  - host: {{ quote .host }}
    http:
      paths:
      - {path: {{ quote $path }}, pathType: Prefix, backend: {service: {name: serialspan-websocket, port: {name: websocket}}}}
{{- end }}
{{- end }}
{{- end }}
