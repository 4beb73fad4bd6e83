# Home Assistant, with the stick garage-zigbee for ZHA. See docs/kubernetes/applications.md.
# Needs Kubernetes 1.36 or newer, for its limit.
apiVersion: v1
kind: PersistentVolumeClaim
metadata: {name: home-assistant, namespace: home}
spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 5Gi}}}
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: home-assistant, namespace: home}
spec:
  strategy: {type: Recreate}
  selector: {matchLabels: {app: home-assistant}}
  template:
    metadata: {labels: {app: home-assistant}}
    spec:
      containers:
      - name: home-assistant
        image: ghcr.io/home-assistant/home-assistant:stable
        resources: {limits: {serialspan.io/garage-zigbee: 1}} # only for ZHA
        volumeMounts: [{name: config, mountPath: /config}]
      volumes: [{name: config, persistentVolumeClaim: {claimName: home-assistant}}]
---
apiVersion: v1
kind: Service
metadata: {name: home-assistant, namespace: home}
spec: {selector: {app: home-assistant}, ports: [{port: 8123}]}
