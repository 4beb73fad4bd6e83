# A pod that logs what shed-meter sends. Its claim sets the line. See docs/kubernetes/applications.md.
# Needs Kubernetes 1.34 or newer, for its claim.
apiVersion: resource.k8s.io/v1
kind: ResourceClaimTemplate
metadata: {name: shed-meter, namespace: home}
spec:
  spec:
    devices:
      requests: [{name: port, exactly: {deviceClassName: shed-meter.serialspan.io}}]
      config: [{opaque: {driver: serialspan.io, parameters: {line: 9600n81}}}]
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: meter, namespace: home}
spec:
  strategy: {type: Recreate}
  selector: {matchLabels: {app: meter}}
  template:
    metadata: {labels: {app: meter}}
    spec:
      securityContext: {runAsNonRoot: true, runAsUser: 1000, seccompProfile: {type: RuntimeDefault}}
      resourceClaims: [{name: meter, resourceClaimTemplateName: shed-meter}]
      containers:
      - name: meter
        image: busybox:stable
        command: [cat, /dev/serialspan/shed-meter]
        resources: {claims: [{name: meter}]}
        securityContext: {allowPrivilegeEscalation: false, capabilities: {drop: [ALL]}}
