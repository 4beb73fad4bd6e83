package port

import (
	"os"
	"strings"
)

// Container returns the kind of container in which this process runs, using systemd's names. It returns
// "kubernetes" in a pod, whatever its runtime, and "" outside a container.
func Container() string {
	// The kubelet sets this in every pod. It comes first, because CRI-O also leaves the marks of Podman.
	if os.Getenv("KUBERNETES_SERVICE_HOST") != "" {
		return "kubernetes"
	}

	if kind, err := os.ReadFile("/run/systemd/container"); err == nil {
		return strings.TrimSpace(string(kind))
	}
	if environment, err := os.ReadFile("/proc/1/environ"); err == nil {
		for variable := range strings.SplitSeq(string(environment), "\x00") {
			if kind, ok := strings.CutPrefix(variable, "container="); ok {
				return kind
			}
		}
	}
	marks := []struct{ path, kind string }{{"/.dockerenv", "docker"}, {"/run/.containerenv", "podman"}, {"/var/run/secrets/kubernetes.io", "kubernetes"}}
	for _, mark := range marks {
		if _, err := os.Stat(mark.path); err == nil {
			return mark.kind
		}
	}
	return ""
}
