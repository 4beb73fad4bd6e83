package view

import (
	"fmt"
	"net/netip"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/cmd/serialspan/internal/cli/output"
	"github.com/serialspan/serialspan/registry/naming"
)

// tunnelEntrance is the local end of the suggested SSH tunnel. It avoids port 9646, where the user's computer may
// run its own agent. It names one IP address, because ssh carries on if it can bind just one of several.
const tunnelEntrance = "127.0.0.1:19646"

// WebUI shows how to open the web UI. host is this host's name for ssh.
func WebUI(p *output.Page, ui client.WebUIAnswer, host string) {
	if ui.Code == "" {
		fmt.Fprint(&p.Out, "the web UI is at:\n\n")
	} else {
		fmt.Fprint(&p.Out, "to sign in to the web UI, open this within 5 minutes; the code works once:\n\n")
	}
	for _, address := range ui.Addresses {
		fmt.Fprintf(&p.Out, "  %s\n", naming.Printable(ui.Link(address)))
	}

	isOnlyLoopback := len(ui.Addresses) == 1 && ui.Addresses[0].Addr().IsLoopback()
	if isOnlyLoopback && ui.Code != "" {
		fmt.Fprint(&p.Out, "\nfrom another computer, connect to this host, and then open the link below:\n\n")
		fmt.Fprintf(&p.Out, "  ssh -o ExitOnForwardFailure=yes -L %s %s\n",
			naming.ShellWord(tunnelEntrance+":"+ui.Addresses[0].String()), naming.ShellWord(host))
		fmt.Fprintf(&p.Out, "  %s\n", naming.Printable(ui.Link(netip.MustParseAddrPort(tunnelEntrance))))
	}

	if ui.NeedsToken {
		fmt.Fprintln(&p.Out)
		p.Say("when the browser asks, enter any user name, and the token from http.token_file as the password")
	}
	if ui.NeedsProxy {
		fmt.Fprintln(&p.Out)
		p.Say("only the addresses in http.proxies have access, so open the web UI through your proxy")
	}
	if ui.Code != "" {
		fmt.Fprintln(&p.Out, "\nbehind a proxy, select \"Sign in\" and paste the link")
	}
}
