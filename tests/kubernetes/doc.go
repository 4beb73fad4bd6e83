// Package kubernetes tests the Helm chart, and pods that use devices in a real Kubernetes cluster.
package kubernetes
