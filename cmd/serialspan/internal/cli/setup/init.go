package setup

import (
	"context"
	"fmt"
	"os"
	"time"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/cmd/serialspan/internal/cli/output"
	"github.com/serialspan/serialspan/cmd/serialspan/internal/hostnet"
	"github.com/serialspan/serialspan/configs"
	"github.com/serialspan/serialspan/mesh/identity"
	"github.com/serialspan/serialspan/registry/naming"
)

// Init creates a new cluster with this host as its first member, and offers to start the agent.
func Init(ctx context.Context, config Config) error {
	s := &setup{Config: config}
	if err := s.check("init"); err != nil {
		return err
	}
	for _, path := range []string{s.configFile(), s.secretFile()} {
		if _, err := os.Lstat(path); err == nil {
			return client.Errorf(client.Exists, "use \"serialspan invite\" to add another host, "+
				"or \"serialspan join\" to move this host to a different cluster",
				"init: this host is already in a cluster: %s exists", path)
		}
	}

	secret, err := identity.NewSecret()
	if err != nil {
		return err
	}
	if err := s.write(secret, nil); err != nil {
		return err
	}

	fmt.Fprintf(s.Out, `created a cluster; this host is its first member, %q
  configuration  %s
  secret         %s (%s)
`, s.Name, naming.Printable(s.configFile()), naming.Printable(s.secretFile()), secret.Fingerprint())
	if !hasPublicAddress(hostnet.Addresses()) {
		p := output.NewPage(s.Out)
		fmt.Fprintln(&p.Out)
		p.Say("This host has no known public IPv4 address, which is fine on a single LAN. "+
			"For hosts elsewhere, open UDP port %d in the cloud firewall, forward it on the router, "+
			"or use a VPN. They can then join with --via and that address.",
			configs.DefaultPort)
		if err := p.Write(s.Out, s.Err); err != nil {
			return err
		}
	}

	sticksFound := func(s client.StatusAnswer) bool { return len(s.Devices) > 0 || time.Duration(s.Uptime) > time.Second }
	if err := s.run(ctx, sticksFound); err != nil {
		return err
	}

	s.mentionWebUI()
	fmt.Fprintf(s.Out, "\nto add another host:\n\n  serialspan invite%s\n", s.flags())
	s.finish(ctx)
	return nil
}

func (s *setup) mentionWebUI() {
	fmt.Fprintf(s.Out, "\nto open the web UI:\n\n  serialspan ui%s\n", s.flags())
}

// flags returns the flags that other commands need to find this agent, or "" if they need none.
func (s *setup) flags() string {
	if s.Dir == configs.DefaultDir() {
		return ""
	}
	return " --config " + naming.ShellWord(s.configFile())
}
