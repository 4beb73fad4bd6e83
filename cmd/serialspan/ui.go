package main

import (
	"context"
	"errors"
	"net"
	"net/netip"
	"os"

	"github.com/spf13/cobra"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/cmd/serialspan/internal/cli/output"
	"github.com/serialspan/serialspan/cmd/serialspan/internal/cli/view"
	"github.com/serialspan/serialspan/configs"
	"github.com/serialspan/serialspan/mesh/system"
)

func (a *app) uiCommand() *cobra.Command {
	return &cobra.Command{
		Use:   "ui",
		Short: "Print a link to the web UI that signs you in",
		Long: "ui prints the address of this host's web UI. For root and the agent's user, the link also signs you in, which unlocks " +
			"its buttons and the serial monitor. It works once, within 5 minutes. You stay signed in until you sign out or the agent " +
			"restarts, and for at most 12 hours.\n\n" +
			"If only this host can reach the web UI, ui also prints an ssh command for use on another computer. Behind a proxy, " +
			"paste the link into the Sign in form.",
		Args:              cobra.NoArgs,
		ValidArgsFunction: cobra.NoFileCompletions,
		RunE:              func(c *cobra.Command, _ []string) error { return a.printWebUI(c.Context()) },
	}
}

func (a *app) printWebUI(ctx context.Context) error {
	agent, page := a.client(), output.NewPage(a.out)
	ui, err := agent.SignInCode(ctx)
	if errors.Is(err, client.Refused) {
		ui, err = agent.WebUI(ctx)
	}
	if errors.Is(err, client.Refused) { // this user may not even open the control socket
		if address, ok := configuredWebUI(a.configPath); ok {
			ui, err = client.WebUIAnswer{Addresses: []netip.AddrPort{address}}, nil
			page.Note("this address is from the configuration, because you may not ask the agent")
		}
	}
	if err != nil {
		return err
	}

	host, err := os.Hostname()
	if err != nil {
		host = "HOST"
	}
	view.WebUI(page, ui, host)
	if ui.Code == "" {
		page.Note("for a link that signs you in, run this command as %s, or as the agent's user", system.Admin)
	}
	return page.Write(a.out, a.err)
}

// configuredWebUI returns http.listen as an address that a browser on this host can open. path is the value of --config.
func configuredWebUI(path string) (address netip.AddrPort, ok bool) {
	config, err := configs.Load(path)
	if err != nil {
		return address, false
	}
	host, port, err := net.SplitHostPort(config.HTTP.Listen)
	if err != nil {
		return address, false
	}

	if host == "" || net.ParseIP(host).IsUnspecified() {
		host = "127.0.0.1"
	}
	address, err = netip.ParseAddrPort(net.JoinHostPort(host, port))
	return address, err == nil
}
