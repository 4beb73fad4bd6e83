{{- with .Values.websocket }}
{{- if or .node .host }}
{{- if not $.Values.agent.enabled }}
{{- fail "websocket needs the chart's agents; with agent.enabled: false, set mesh.websocket on the node itself" }}
{{- end }}
{{- $_ := required "websocket.host needs websocket.node too" .node }}
{{- $_ := required "websocket.node needs websocket.host too" .host }}
{{- $url := include "serialspan.url" $ }}
{{- if gt (len $url) 56 }}
{{- fail (printf "websocket: the URL %s has %d bytes, and at most 56 fit; take a shorter host or path" $url (len $url)) }}
{{- end }}
apiVersion: v1
kind: Service
metadata: {name: serialspan-websocket, namespace: {{ $.Release.Namespace }}}
spec:
  selector: {serialspan.io/part: agent, serialspan.io/websocket: "true"}
  ports: [{name: websocket, port: 80, targetPort: {{ .port }}}]
{{- if .ingress.enabled }}
---
apiVersion: networking.k8s.io/v1
kind: Ingress
metadata:
  name: serialspan-websocket
  namespace: {{ $.Release.Namespace }}
  annotations: {{ toJson .ingress.annotations }}
spec:
  {{- with .ingress.className }}
  ingressClassName: {{ quote . }}
  {{- end }}
  tls:
  - hosts: [{{ quote .host }}]
    {{- with .ingress.secretName }}
    secretName: {{ quote . }}
    {{- end }}
  rules:
  - host: {{ quote .host }}
    http:
      paths:
      - {path: {{ quote .path }}, pathType: Prefix, backend: {service: {name: serialspan-websocket, port: {name: websocket}}}}
{{- end }}
{{- end }}
{{- end }}
