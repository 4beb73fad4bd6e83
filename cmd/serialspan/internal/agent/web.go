package agent

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"os"
	"path/filepath"

	"github.com/serialspan/serialspan/bridge/attach"
	"github.com/serialspan/serialspan/cmd/serialspan/internal/agent/consumer/resolver"
	"github.com/serialspan/serialspan/cmd/serialspan/internal/chans"
	"github.com/serialspan/serialspan/cmd/serialspan/internal/web"
	"github.com/serialspan/serialspan/mesh/identity"
	"github.com/serialspan/serialspan/mesh/problem"
	"github.com/serialspan/serialspan/mesh/system"
	"github.com/serialspan/serialspan/registry"
)

// errStarting is the error that Ready returns while the agent is not ready yet.
var errStarting = errors.New("attachments are being set up")

// Ready implements web.Agent.
func (a *Agent) Ready() error {
	if !a.ready.Load() {
		return errStarting
	}
	return nil
}

// FormerIdentity implements web.Agent.
func (a *Agent) FormerIdentity() identity.NodeID { return a.cluster.FormerIdentity() }

// DeviceOf implements web.Agent.
func (a *Agent) DeviceOf(query string) (registry.Status, error) {
	return resolver.EvenIfAway(a.consumer.Resolver.Resolve(query))
}

// CheckDevice implements web.Agent.
func (a *Agent) CheckDevice(query string) error {
	_, err := a.consumer.Resolver.Resolve(query)
	return err
}

// IsHeardByPeers implements web.Agent.
func (a *Agent) IsHeardByPeers(ctx context.Context, node identity.NodeID) bool {
	return a.monitor.IsHeardByPeers(ctx, node)
}

// RecordRepair implements web.Agent.
func (a *Agent) RecordRepair(node, device, text string) {
	a.events.ReportRepair(node, device, text)
	a.cluster.Changes.Notify()
}

// serveWeb serves HTTP until ctx is done. If that fails, it tries again.
func (a *Agent) serveWeb(ctx context.Context) {
	config := a.options.Config
	if !config.HTTP.IsOn() {
		return
	}

	for ctx.Err() == nil {
		err := a.runWeb(ctx)
		if err == nil {
			return
		}

		a.web.failure.Store(&err)
		if errors.Is(err, system.AddressInUse) && config.At["http.listen"] == "" {
			// This is the default address, and another agent on this host is probably using it.
			a.log.Info("web UI and metrics are unavailable, the address is in use", "address", config.HTTP.Listen)
			return
		}

		before := a.webProblem.Swap(new(problem.FromError(problem.AgentHTTP, config.Place("http"), err)))
		if before == nil {
			a.log.Warn("web UI and metrics are unavailable, retrying", "err", err)
		}
		chans.Sleep(ctx, retryPause)
	}
}

func (a *Agent) runWeb(ctx context.Context) error {
	config := a.options.Config
	token, err := config.HTTP.Token()
	if err != nil {
		return err
	}

	// A bad admin token does not stop the server: a supervisor still needs /livez.
	var signInProblem *problem.Problem
	adminToken, err := config.HTTP.AdminToken()
	if err != nil {
		ignored := fmt.Errorf("the token is ignored until you fix this and restart the agent: %w", err)
		signInProblem = new(problem.FromError(problem.AgentHTTP, config.Place("http.admin_token_file"), ignored))
	}

	var proxies []netip.Addr
	for _, text := range config.HTTP.Proxies {
		if proxy, err := netip.ParseAddr(text); err == nil { // the configuration has already been validated
			proxies = append(proxies, proxy)
		}
	}

	hosts := append([]string{config.Node.Name, config.Node.Name + ".local"}, config.HTTP.Hosts...)
	if name, err := os.Hostname(); err == nil {
		hosts = append(hosts, name)
	}

	var linkDir string
	if attach.HasPTYs {
		linkDir = filepath.Dir(a.consumer.AttachmentSet.LinkFor("any"))
	}

	return web.Run(ctx, web.Config{
		Agent: a, Listen: config.HTTP.Listen, Token: token, Proxies: proxies, Hosts: hosts, Logger: a.log,
		AdminToken: adminToken, SignIns: &a.web.signIns, ControlSocket: config.Control.Socket, IsApp: a.options.IsApp, LinkDir: linkDir,
		LogCode: a.options.LogCode, Setup: a.webSetup(),
		OnListening: func(address net.Addr) {
			a.web.failure.Store(nil)
			a.webProblem.Store(signInProblem)
			a.log.Info("page and metrics are served by HTTP", "address", address.String())
		},
	})
}

func (a *Agent) webSetup() *web.Setup {
	return &web.Setup{
		Plan: a.consumer.PortBook.Plan, Attach: a.consumer.AttachAtOwnPlace, IsDenied: a.consumer.IsDenied, Invited: a.cluster.Invited.Load,
		HasAdmins: func() bool { return len(a.settings.Admins()) > 0 },
	}
}

// serveAppLoopback also serves HTTP at the default address, read-only, while the Home Assistant app uses
// http.listen for ingress.
func (a *Agent) serveAppLoopback(ctx context.Context) {
	if a.options.IsApp && a.options.Config.HTTP.Listen == web.AppAddress+":9646" {
		if err := web.Run(ctx, web.Config{Agent: a, Listen: "127.0.0.1:9646", IsApp: true, Setup: a.webSetup(), Logger: a.log}); err != nil {
			a.log.Info("metrics are not available on loopback", "err", err)
		}
	}
}
