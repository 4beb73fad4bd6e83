package artifacts

import (
	"os/exec"
	"testing"

	"github.com/serialspan/serialspan/tests/internal/lab"
)

// RegistryProgram builds an in-memory container registry and returns its path. The binary takes IP:PORT as its
// argument.
func RegistryProgram(tb testing.TB) string {
	return lab.Built(tb, "registry", func(path string) *exec.Cmd {
		return lab.Go(tb, "-C", "deploy/release", "build", "-o", path, "./internal/registry")
	})
}

// PushCommand returns the command that `make push` runs for the release in dist.
func PushCommand(tb testing.TB, dist, registry string) *exec.Cmd {
	return exec.Command(Tool(tb), "-push", "-root", lab.Root(tb), "-out", dist, "-registry", registry)
}
