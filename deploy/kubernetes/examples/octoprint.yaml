# OctoPrint, which runs only while the printer workshop-printer is there. See docs/kubernetes/applications.md.
apiVersion: serialspan.io/v1alpha1
kind: SerialDevice
metadata: {name: workshop-printer}
spec: {namespaces: [home], evict: true}
---
apiVersion: v1
kind: PersistentVolumeClaim
metadata: {name: octoprint, namespace: home}
spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 2Gi}}}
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
      containers:
      - name: octoprint
        image: docker.io/octoprint/octoprint:1.11
        resources: {limits: {serialspan.io/workshop-printer: 1}}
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
