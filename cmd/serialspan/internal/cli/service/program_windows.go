package service

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"strings"

	"golang.org/x/sys/windows"

	"github.com/serialspan/serialspan/mesh/system"
)

const (
	// ruleName is the name of our rules in the firewall.
	ruleName = "SerialSpan"
	// oldSuffix is appended to the name of the previous program file during an update. Windows can rename a
	// running program, but cannot overwrite it.
	oldSuffix = ".old"
)

// programPath returns the path of the program copy that the service runs.
func programPath() string { return filepath.Join(system.ProgramDir(), "serialspan.exe") }

// copyProgram copies original to programPath. The copy inherits the access control list of its directory, not
// that of the original.
func copyProgram(original string) error {
	target := programPath()
	if strings.EqualFold(original, target) {
		return system.CheckTrusted(target)
	}

	from, err := os.Open(original)
	if err != nil {
		return err
	}
	defer from.Close()

	_ = os.Remove(target + ".new") // a failed install may have left this file
	to, err := os.OpenFile(target+".new", os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o755)
	if err != nil {
		return err
	}
	defer os.Remove(to.Name())
	_, err = io.Copy(to, from)
	if err = errors.Join(err, to.Sync(), to.Close()); err != nil {
		return err
	}

	if err := system.Rename(target, target+oldSuffix); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("%w; stop all running serialspan commands and try again", err)
	}
	return system.Rename(to.Name(), target)
}

// allowInFirewall adds firewall rules for incoming connections, because Windows shows no firewall prompt for a
// service. The UDP rule applies to all networks, since Windows classifies the Hyper-V and WSL networks as
// public. That is safe because the UDP port does not respond to hosts outside the cluster.
func allowInFirewall(ctx context.Context) error {
	_ = removeFromFirewall(ctx) // fails if the rules do not exist yet
	add := func(protocol, networks string) error {
		return netsh(ctx, "add", "dir=in", "action=allow", "program="+programPath(), "protocol="+protocol, "profile="+networks)
	}
	return errors.Join(add("udp", "any"), add("tcp", "private,domain"))
}

func removeFromFirewall(ctx context.Context) error { return netsh(ctx, "delete") }

// netsh adds or deletes firewall rules named ruleName.
func netsh(ctx context.Context, verb string, args ...string) error {
	dir, err := windows.GetSystemDirectory()
	if err != nil {
		return err
	}
	args = append([]string{"advfirewall", "firewall", verb, "rule", "name=" + ruleName}, args...)
	if out, err := exec.CommandContext(ctx, filepath.Join(dir, "netsh.exe"), args...).CombinedOutput(); err != nil {
		return fmt.Errorf("netsh: %w: %s", err, strings.Join(strings.Fields(string(out)), " "))
	}
	return nil
}
