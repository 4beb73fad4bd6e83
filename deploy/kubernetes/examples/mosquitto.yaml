# An MQTT broker without passwords. See docs/kubernetes/applications.md.
# Needs Kubernetes 1.30 or newer, as SerialSpan does.
apiVersion: apps/v1
kind: Deployment
metadata: {name: mosquitto, namespace: home}
spec:
  selector: {matchLabels: {app: mosquitto}}
  template:
    metadata: {labels: {app: mosquitto}}
    spec:
      securityContext: {runAsNonRoot: true, runAsUser: 1883, seccompProfile: {type: RuntimeDefault}}
      containers:
      - name: mosquitto
        image: eclipse-mosquitto:2.0
        args: [mosquitto, -c, /mosquitto-no-auth.conf]
        securityContext: {allowPrivilegeEscalation: false, capabilities: {drop: [ALL]}}
---
apiVersion: v1
kind: Service
metadata: {name: mosquitto, namespace: home}
spec: {selector: {app: mosquitto}, ports: [{port: 1883}]}
