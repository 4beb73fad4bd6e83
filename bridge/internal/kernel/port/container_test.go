package port

import "testing"

// A pod is recognized without a service account token, and despite the marks of its container runtime.
func TestContainerInPod(t *testing.T) {
	t.Setenv("KUBERNETES_SERVICE_HOST", "192.0.2.1")
	if got := Container(); got != "kubernetes" {
		t.Errorf("Container() = %q, want kubernetes", got)
	}
}
