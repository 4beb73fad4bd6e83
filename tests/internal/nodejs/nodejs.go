// Package nodejs installs the npm packages of tests/clients, and runs the scripts that use them.
package nodejs

import (
	"context"
	"crypto/sha256"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"testing"
	"time"

	"github.com/serialspan/serialspan/tests/internal/cache"
	"github.com/serialspan/serialspan/tests/internal/lab"
)

// Command returns a command that runs a script of tests/clients on the host.
func Command(ctx context.Context, t testing.TB, host *lab.Host, modules, script string, args ...string) *exec.Cmd {
	cmd := host.Command(ctx, "node", append([]string{filepath.Join(lab.Root(t), "tests/clients", script)}, args...)...)
	cmd.Env = append(os.Environ(), "NODE_PATH="+modules)
	return cmd
}

// Modules returns the node_modules directory for the lock file in tests/clients. The installation is cached
// until the lock file changes.
func Modules(t testing.TB) string {
	t.Helper()
	return lockedModules(t, filepath.Join(lab.Root(t), "tests/clients"), makeIndex)
}

// lockedModules is Modules for the lock file of a folder. prepare is JavaScript that runs once after
// the installation.
func lockedModules(t testing.TB, folder, prepare string) string {
	t.Helper()
	lock, err := os.ReadFile(filepath.Join(folder, "package-lock.json"))
	if err != nil {
		t.Fatal(err)
	}
	dir, err := cache.Dir(fmt.Sprintf("clients-%x", sha256.Sum256(append(lock, prepare...)))[:20], func(dir string) error {
		return installModules(t.Context(), folder, prepare, dir)
	})
	if err != nil {
		lab.Skip(t, fmt.Sprintf("needs packages of the npm registry: %v", err))
	}
	return filepath.Join(dir, "node_modules")
}

// makeIndex builds Z-Wave JS's device index in advance. Otherwise the first drivers would all build it at once,
// and use up much of their startup timeout.
const makeIndex = `import {ConfigManager} from "@zwave-js/config"; await new ConfigManager().loadDeviceIndex()`

// installModules installs the packages from folder's lock file into dir.
func installModules(ctx context.Context, folder, prepare, dir string) error {
	for _, name := range []string{"package.json", "package-lock.json", ".npmrc"} {
		text, err := os.ReadFile(filepath.Join(folder, name))
		if err == nil {
			err = os.WriteFile(filepath.Join(dir, name), text, 0o600)
		}
		if err != nil {
			return err
		}
	}

	ctx, cancel := context.WithTimeout(ctx, 5*time.Minute)
	defer cancel()
	// Skip the only install script, which looks for a compiler. Its package ships a prebuilt Linux binding.
	cmd := exec.CommandContext(ctx, "npm", "ci", "--ignore-scripts")
	cmd.Dir = dir
	cmd.Env = os.Environ()
	// Node.js builds other than Debian's trust only their built-in CAs, so add the system's.
	const certificates = "/etc/ssl/certs/ca-certificates.crt"
	if _, err := os.Stat(certificates); err == nil && os.Getenv("NODE_EXTRA_CA_CERTS") == "" {
		cmd.Env = append(cmd.Env, "NODE_EXTRA_CA_CERTS="+certificates)
	}
	if out, err := cmd.CombinedOutput(); err != nil {
		return fmt.Errorf("npm ci: %w\n%s", err, out)
	}

	if prepare == "" {
		return nil
	}
	cmd = exec.CommandContext(ctx, "node", "--input-type=module", "--eval", prepare)
	cmd.Dir = dir
	if out, err := cmd.CombinedOutput(); err != nil {
		return fmt.Errorf("prepare the packages of %s: %w\n%s", folder, err, out)
	}
	return nil
}

// ZigbeeModules is Modules for the lock file in clients/zigbee.
func ZigbeeModules(t testing.TB) string {
	t.Helper()
	return lockedModules(t, filepath.Join(lab.Root(t), "tests/clients/zigbee"), "")
}

// ZWaveServerModules is Modules for the lock file in clients/zwave-server.
func ZWaveServerModules(t testing.TB) string {
	t.Helper()
	return lockedModules(t, filepath.Join(lab.Root(t), "tests/clients/zwave-server"), makeIndex)
}
