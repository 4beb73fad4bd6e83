# Z-Wave JS UI as a StatefulSet that may run on tainted nodes. See docs/kubernetes/applications.md.
# Needs Kubernetes 1.36 or newer, for its limit.
apiVersion: apps/v1
kind: StatefulSet
metadata: {name: zwave-js-ui, namespace: home}
spec:
  replicas: 1 # a device serves one pod at a time
  serviceName: zwave-js-ui
  selector: {matchLabels: {app: zwave-js-ui}}
  template:
    metadata: {labels: {app: zwave-js-ui}}
    spec:
      tolerations: [{key: dedicated, value: home, effect: NoSchedule}]
      securityContext: {runAsNonRoot: true, runAsUser: 1000, fsGroup: 1000, seccompProfile: {type: RuntimeDefault}}
      containers:
      - name: zwave-js-ui
        image: ghcr.io/zwave-js/zwave-js-ui:11
        env: [{name: ZWAVE_PORT, value: /dev/serialspan/garage-zwave}]
        resources: {limits: {serialspan.io/garage-zwave: 1}}
        securityContext: {allowPrivilegeEscalation: false, capabilities: {drop: [ALL]}}
        volumeMounts: [{name: data, mountPath: /usr/src/app/store}]
  volumeClaimTemplates:
  - metadata: {name: data}
    spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Gi}}}
---
apiVersion: v1
kind: Service
metadata: {name: zwave-js-ui, namespace: home}
spec: {clusterIP: None, selector: {app: zwave-js-ui}, ports: [{name: web, port: 8091}, {name: home-assistant, port: 3000}]}
