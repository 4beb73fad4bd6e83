# OctoPrint, which runs only while the printer workshop-printer is there. See docs/kubernetes/applications.md.
# Needs Kubernetes 1.36 or newer, for evict. With a limit in place of the claim, evict would need 1.37.2.
apiVersion: serialspan.io/v1alpha1
kind: SerialDevice
metadata: {name: workshop-printer}
spec: {namespaces: [home], evict: true}
---
apiVersion: resource.k8s.io/v1
kind: ResourceClaimTemplate
metadata: {name: workshop-printer, namespace: home}
spec:
  spec:
    devices:
      requests: [{name: port, exactly: {deviceClassName: workshop-printer.serialspan.io}}]
---
apiVersion: v1
kind: PersistentVolumeClaim
metadata: {name: octoprint, namespace: home}
spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 2Gi}}}
---
apiVersion: v1
kind: ConfigMap
metadata: {name: octoprint, namespace: home}
data: {PRINTER_PORT: /dev/serialspan/workshop-printer, AUTOCONNECT: "true"}
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: octoprint, namespace: home}
spec:
  strategy: {type: Recreate}
  selector: {matchLabels: {app: octoprint}}
  template:
    metadata: {labels: {app: octoprint}}
    spec:
      resourceClaims: [{name: printer, resourceClaimTemplateName: workshop-printer}]
      initContainers:
      - name: configure # OctoPrint rewrites its config.yaml, so the ConfigMap cannot be mounted in its place
        image: docker.io/octoprint/octoprint:1.11
        envFrom: [{configMapRef: {name: octoprint}}]
        command:
        - sh
        - -ec
        - |
          configure() { octoprint --basedir /octoprint/octoprint config set "$@"; }
          configure --json serial.additionalPorts '["/dev/serialspan/*"]'
          configure serial.port "$PRINTER_PORT"
          configure --bool serial.autoconnect "$AUTOCONNECT"
          # By default, OctoPrint abandons a print long before SerialSpan gives up on an outage.
          configure --json serial.maxCommunicationTimeouts '{"idle": 0, "printing": 0, "long": 0}'
        volumeMounts: [{name: data, mountPath: /octoprint}]
      containers:
      - name: octoprint
        image: docker.io/octoprint/octoprint:1.11
        resources: {claims: [{name: printer}]}
        volumeMounts: [{name: data, mountPath: /octoprint}]
      volumes: [{name: data, persistentVolumeClaim: {claimName: octoprint}}]
---
apiVersion: v1
kind: Service
metadata: {name: octoprint, namespace: home}
spec: {selector: {app: octoprint}, ports: [{port: 80}]}
---
apiVersion: networking.k8s.io/v1
kind: Ingress
metadata: {name: octoprint, namespace: home}
spec:
  rules:
  - host: octoprint.home.arpa
    http: {paths: [{path: /, pathType: Prefix, backend: {service: {name: octoprint, port: {number: 80}}}}]}
