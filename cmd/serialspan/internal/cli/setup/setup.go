// Package setup makes this host a member of a cluster, for "init" and "join". It writes the configuration and
// the secret, and starts or restarts the agent.
//
// It also loads the agent's startup settings: the configuration, and the options and secret in a container's
// environment. "serialspan agent" and "serialspan config" share that code (startup.go), so that both see the
// same settings. That code starts no goroutines. app_cluster.go creates or joins the cluster of the Home Assistant app.
package setup

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net/netip"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"time"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/cmd/serialspan/internal/cli/output"
	"github.com/serialspan/serialspan/cmd/serialspan/internal/cli/poll"
	"github.com/serialspan/serialspan/cmd/serialspan/internal/cli/terminal"
	"github.com/serialspan/serialspan/cmd/serialspan/internal/cli/view"
	"github.com/serialspan/serialspan/configs"
	"github.com/serialspan/serialspan/mesh"
	"github.com/serialspan/serialspan/mesh/identity"
	"github.com/serialspan/serialspan/mesh/system"
	"github.com/serialspan/serialspan/registry/naming"
)

// Config holds the options that Init and Join share.
type Config struct {
	output.Streams
	Dir   string // directory for the configuration and the secret
	Name  string // name of this host
	Start bool   // start the service without asking
	// AskMore, if set, is called when all work is done, if the user has agreed to start the agent.
	AskMore func(context.Context)
}

// setup is the common part of "init" and "join": it writes the files and starts the agent.
type setup struct {
	Config
	hasAgreed bool // the user has answered the question whether to start the agent with yes
}

// finish asks the further questions of a command that has succeeded.
func (s *setup) finish(ctx context.Context) {
	if s.hasAgreed && s.AskMore != nil {
		s.AskMore(ctx)
	}
}

// wrongUsage returns an error with exit code 2.
func wrongUsage(format string, args ...any) error {
	return client.Errorf(client.Invalid, "", format, args...)
}

func (s *setup) configFile() string { return configs.OrYML(filepath.Join(s.Dir, configs.FileName)) }
func (s *setup) secretFile() string { return filepath.Join(s.Dir, configs.SecretFileName) }

// check rejects an invalid name or identity, and makes s.Dir absolute. If a service is installed and s.Dir is the default
// directory, check also rejects users other than root. Without sudo, they would set up a second agent.
func (s *setup) check(command string) (err error) {
	if !naming.Valid(s.Name) {
		return wrongUsage("name %q: use 1 to 63 letters, digits, '.', '_' or '-'", s.Name)
	}
	if s.Dir, err = filepath.Abs(s.Dir); err != nil {
		return fmt.Errorf("create configuration: %w", err)
	}
	if _, installed := client.FindService(client.FindSocket()); installed && !system.IsAdmin() && s.Dir == configs.DefaultDir() {
		return client.Errorf(client.Refused, asAdmin("serialspan "+command), "%s: the agent on this host is a service managed by %s", command, system.Admin)
	}
	if _, err := environmentIdentity(); err != nil {
		return wrongUsage("%s: %v", command, err)
	}
	return nil
}

// write creates the configuration file and the secret file, and stores a provisioned identity. The secret file may
// already exist if it contains the same secret.
func (s *setup) write(secret identity.Secret, join []string) error {
	if err := system.MakeSharedDir(s.Dir); err != nil {
		return fmt.Errorf("create configuration: %w", err)
	}
	err := identity.WriteSecretFile(s.secretFile(), secret)
	created := err == nil
	if errors.Is(err, fs.ErrExist) {
		stored, readErr := identity.ReadSecretFile(s.secretFile())
		switch {
		case readErr != nil:
			return readErr
		case stored != secret:
			return client.Errorf(client.Exists, "to move this host to a different cluster, remove that file",
				"create configuration: %s contains a different secret, %s", s.secretFile(), stored.Fingerprint())
		}
		err = nil
	}
	if err != nil {
		return err
	}

	starter := configs.Starter{Name: s.Name, Join: join}
	defaultState := configs.Default().Node.StateDir
	isDefaultDir := s.Dir == configs.DefaultDir()
	avoidsTmpfs := isDefaultDir && shouldAvoidStateDir(defaultState, s.Dir, system.IsOnTmpfs)
	if !isDefaultDir || avoidsTmpfs {
		starter.StateDir = "state" // keep the state inside s.Dir too
	}
	if err := writeNew(s.configFile(), starter.File()); err != nil {
		if created {
			os.Remove(s.secretFile())
		}
		return fmt.Errorf("create configuration: %w", err)
	}

	if err := s.keepEnvironmentIdentity(); err != nil {
		os.Remove(s.configFile()) // so that the command can be repeated
		if created {
			os.Remove(s.secretFile())
		}
		return err
	}

	if avoidsTmpfs {
		s.Note("%s is in memory (tmpfs), so this host keeps its state in %s",
			naming.Printable(defaultState), naming.Printable(filepath.Join(s.Dir, starter.StateDir)))
	}
	return nil
}

func writeNew(path string, data []byte) error {
	f, err := os.OpenFile(path, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o644)
	if err != nil {
		return err
	}
	_, err = f.Write(data)
	if err = errors.Join(err, f.Sync(), f.Close()); err != nil {
		os.Remove(path)
	}
	return err
}

// StartTimeout is how long to wait for a newly started agent to respond with a status that is worth showing.
const StartTimeout = 10 * time.Second

// run offers to start the service. If the user agrees, run starts it, and prints the status once isReady
// returns true. If there is no service, run prints how to start the agent manually.
func (s *setup) run(ctx context.Context, isReady func(client.StatusAnswer) bool) (err error) {
	service, installed := serviceToOffer()
	if s.Dir != configs.DefaultDir() || !installed {
		fmt.Fprintf(s.Out, "\nstart the agent and leave it running; use another terminal for the next steps:\n\n  serialspan agent%s\n", s.flags())
		if runtime.GOOS == "windows" && s.Dir == configs.DefaultDir() {
			s.Note("this agent runs only for your account; to start it with Windows instead, remove %s and %s",
				s.Dir, asAdmin("serialspan init")+", or join there")
		}
		return nil
	}

	const what = "start the agent now and at every boot"
	if !s.Start && terminal.Is(s.In) {
		fmt.Fprintln(s.Err)
		if s.Start, err = s.Confirm(ctx, what+"? [Y/n] ", true); err != nil {
			return err
		}
		s.hasAgreed = s.Start
	}
	if !s.Start {
		fmt.Fprintf(s.Out, "\n%s:\n\n  %s\n", what, naming.Printable(service.Enable))
		return nil
	}

	if err := s.enable(ctx, service); err != nil {
		return err
	}
	return s.show(ctx, client.New(client.Config{Socket: client.DefaultSocket()}), isReady)
}

// show waits for the agent that was just started, and prints its status.
func (s *setup) show(ctx context.Context, agent *client.Client, isReady func(client.StatusAnswer) bool) error {
	ctx, cancel := context.WithTimeout(ctx, StartTimeout)
	defer cancel()

	var status client.StatusAnswer
	err := poll.Until(ctx, "the agent responds", func() (enough bool) {
		now, err := agent.StatusAnswer(ctx)
		if err == nil {
			status = now
		}
		return err == nil && isReady(now)
	})
	if err != nil && status.API == "" {
		if service, ok := client.FindService(agent.Socket()); ok {
			return fmt.Errorf("%w; see %q for the cause", err, service.Log)
		}
		return fmt.Errorf("%w; see its log for the cause", err)
	}

	p := output.NewPage(s.Out)
	fmt.Fprintln(&p.Out)
	view.Status(p, status)
	for _, d := range status.Devices {
		if d.NodeID != status.ID && d.State == client.DeviceAvailable && !d.Conflict {
			fmt.Fprintf(&p.Out, "\nto use a device on this host:\n\n  serialspan attach %s\n", naming.ShellWord(d.Name))
			break
		}
	}
	return p.Write(s.Out, io.Discard)
}

// publicAddress returns an address at which hosts in other networks can reach this host, or the zero value. IPv6
// addresses don't count, since home routers block connections to them from outside.
func publicAddress(own []netip.Prefix) netip.Addr {
	for _, p := range own {
		if p.Addr().Is4() && mesh.IsPublic(p.Addr()) {
			return p.Addr()
		}
	}
	return netip.Addr{}
}

func hasPublicAddress(own []netip.Prefix) bool { return publicAddress(own).IsValid() }

// isInOtherPrivateNetwork reports whether to is a private address outside all of this host's networks.
func isInOtherPrivateNetwork(to netip.Addr, own []netip.Prefix) bool {
	if !to.IsValid() || mesh.IsPublic(to) || to.IsLoopback() {
		return false
	}
	return !slices.ContainsFunc(own, func(p netip.Prefix) bool { return p.Contains(to) })
}
