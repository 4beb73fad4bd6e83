# Z-Wave JS UI with the stick garage-zwave. See docs/kubernetes/applications.md.
# Needs Kubernetes 1.36 or newer, for its limit.
apiVersion: v1
kind: PersistentVolumeClaim
metadata: {name: zwave-js-ui, namespace: home}
spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Gi}}}
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: zwave-js-ui, namespace: home}
spec:
  strategy: {type: Recreate}
  selector: {matchLabels: {app: zwave-js-ui}}
  template:
    metadata: {labels: {app: zwave-js-ui}}
    spec:
      securityContext: {runAsNonRoot: true, runAsUser: 1000, fsGroup: 1000, seccompProfile: {type: RuntimeDefault}}
      containers:
      - name: zwave-js-ui
        image: ghcr.io/zwave-js/zwave-js-ui:11
        env: [{name: ZWAVE_PORT, value: /dev/serialspan/garage-zwave}]
        resources: {limits: {serialspan.io/garage-zwave: 1}}
        securityContext: {allowPrivilegeEscalation: false, capabilities: {drop: [ALL]}}
        volumeMounts: [{name: data, mountPath: /usr/src/app/store}]
      volumes: [{name: data, persistentVolumeClaim: {claimName: zwave-js-ui}}]
---
apiVersion: v1
kind: Service
metadata: {name: zwave-js-ui, namespace: home}
spec: {selector: {app: zwave-js-ui}, ports: [{name: web, port: 8091}, {name: home-assistant, port: 3000}]}
