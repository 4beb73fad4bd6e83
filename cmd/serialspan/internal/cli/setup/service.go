package setup

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"runtime"
	"strings"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/mesh/system"
)

// RestartAgent restarts the running agent. It may return before the agent has stopped.
func RestartAgent(ctx context.Context, agent *client.Client) error {
	err := agent.Restart(ctx)
	switch {
	case err == nil:
		return nil
	case !errors.Is(err, client.Unsupported):
		return err
	}
	if service, ok := client.FindService(agent.Socket()); ok {
		return startService(ctx, service, service.Restart)
	}
	return client.Errorf(client.Unsupported, "stop it and start it again", "restart the agent: it cannot restart itself")
}

// startService runs command, which starts or restarts the service, in a shell.
func startService(ctx context.Context, service client.Service, command string) error {
	if out, err := exec.CommandContext(ctx, "sh", "-c", command).CombinedOutput(); err != nil {
		return fmt.Errorf("start service: %w: %s; see %q for details", err, strings.TrimSpace(string(out)), service.Log)
	}
	return nil
}

// installCommand installs and starts the service on macOS and Windows. On Linux a package installs it.
const installCommand = "serialspan service install"

// serviceToOffer returns the installed service. If there is none, it returns a service whose Enable command
// installs it, and ok reports whether this user can do that.
func serviceToOffer() (service client.Service, ok bool) {
	service, ok = client.FindService(client.DefaultSocket())
	if ok {
		return service, true
	}
	canInstall := system.IsAdmin() && (runtime.GOOS == "windows" || runtime.GOOS == "darwin")
	return client.Service{Enable: installCommand, Log: "serialspan doctor"}, canInstall
}

// enable starts the service now and at every boot.
func (s *setup) enable(ctx context.Context, service client.Service) error {
	if service.Enable != installCommand {
		return startService(ctx, service, service.Enable)
	}
	program, err := os.Executable() // the program may not be in $PATH
	if err == nil {
		install := exec.CommandContext(ctx, program, "service", "install")
		install.Stdout, install.Stderr = s.Out, s.Err
		err = install.Run()
	}
	if err != nil {
		return fmt.Errorf("start service: %w; try again with %q", err, installCommand)
	}
	return nil
}

// asAdmin returns instructions for running command as root or as an administrator.
func asAdmin(command string) string {
	if runtime.GOOS == "windows" {
		return fmt.Sprintf("run %q in a terminal opened with \"Run as administrator\"", command)
	}
	return fmt.Sprintf("run %q", "sudo "+command)
}
