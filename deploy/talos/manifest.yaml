version: v1alpha1
metadata:
  name: serialspan
  version: VERSION # make release writes it
  author: SerialSpan
  description: Runs the agent of SerialSpan without Kubernetes and without a correct clock.
  compatibility: {talos: {version: ">= v1.13.0"}}
