# Zigbee2MQTT with the stick garage-zigbee. See docs/kubernetes/applications.md.
# Needs Kubernetes 1.36 or newer, for its limit.
apiVersion: v1
kind: PersistentVolumeClaim
metadata: {name: zigbee2mqtt, namespace: home}
spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Gi}}}
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: zigbee2mqtt, namespace: home}
spec:
  strategy: {type: Recreate}
  selector: {matchLabels: {app: zigbee2mqtt}}
  template:
    metadata: {labels: {app: zigbee2mqtt}}
    spec:
      securityContext: {runAsNonRoot: true, runAsUser: 1000, fsGroup: 1000, seccompProfile: {type: RuntimeDefault}}
      containers:
      - name: zigbee2mqtt
        image: ghcr.io/koenkk/zigbee2mqtt:2
        env:
        - {name: ZIGBEE2MQTT_CONFIG_SERIAL_PORT, value: /dev/serialspan/garage-zigbee}
        - {name: ZIGBEE2MQTT_CONFIG_SERIAL_ADAPTER, value: ember} # docs/zigbee.md lists the adapters
        - {name: ZIGBEE2MQTT_CONFIG_MQTT_SERVER, value: "mqtt://mosquitto"}
        - {name: ZIGBEE2MQTT_CONFIG_FRONTEND_ENABLED, value: "true"}
        - {name: Z2M_ONBOARD_NO_SERVER, value: "1"} # skip the onboarding form
        resources: {limits: {serialspan.io/garage-zigbee: 1}}
        securityContext: {allowPrivilegeEscalation: false, capabilities: {drop: [ALL]}}
        volumeMounts: [{name: data, mountPath: /app/data}]
      volumes: [{name: data, persistentVolumeClaim: {claimName: zigbee2mqtt}}]
---
apiVersion: v1
kind: Service
metadata: {name: zigbee2mqtt, namespace: home}
spec: {selector: {app: zigbee2mqtt}, ports: [{port: 8080}]}
