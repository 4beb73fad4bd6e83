package agent

import (
	"net/netip"
	"sync/atomic"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/cmd/serialspan/internal/hostnet"
	"github.com/serialspan/serialspan/cmd/serialspan/internal/web"
	"github.com/serialspan/serialspan/configs"
)

// webAccess tells commands where the web UI is, and issues sign-in codes. It implements control.WebAccess.
type webAccess struct {
	config  configs.HTTP
	signIns web.SignIns
	failure atomic.Pointer[error] // why the server last failed
}

// WebUI implements control.WebAccess.
func (w *webAccess) WebUI() (client.WebUIAnswer, error) {
	bound, ok := w.signIns.Address()
	if !ok {
		return client.WebUIAnswer{}, w.whyUnavailable()
	}

	needsToken := w.config.TokenFile != ""
	return client.WebUIAnswer{Addresses: browserAddresses(bound), NeedsToken: needsToken, NeedsProxy: !needsToken && len(w.config.Proxies) > 0}, nil
}

// SignInCode implements control.WebAccess.
func (w *webAccess) SignInCode() (client.WebUIAnswer, error) {
	code, ok := w.signIns.NewCode()
	if !ok {
		return client.WebUIAnswer{}, w.whyUnavailable()
	}

	ui, err := w.WebUI()
	ui.Code = code
	return ui, err
}

func (w *webAccess) whyUnavailable() error {
	if !w.config.IsOn() {
		return client.Errorf(client.Failed, "set it to 127.0.0.1:9646, and restart the agent", "the web UI is unavailable: http.listen is off")
	}
	if failure := w.failure.Load(); failure != nil {
		return client.Errorf(client.Failed, "then restart the agent", "the web UI is unavailable: %v", *failure)
	}
	return client.Errorf(client.Failed, "try again in a moment", "the web UI is unavailable: the agent is starting or stopping")
}

// browserAddresses returns the addresses at which a browser reaches a listener. It cannot open a wildcard address.
func browserAddresses(bound netip.AddrPort) []netip.AddrPort {
	if !bound.Addr().IsUnspecified() {
		return []netip.AddrPort{bound}
	}

	all := []netip.AddrPort{netip.AddrPortFrom(netip.MustParseAddr("127.0.0.1"), bound.Port())}
	for _, own := range hostnet.Addresses() {
		isBound := own.Addr().Is4() || bound.Addr().Is6() // an IPv6 wildcard also accepts IPv4
		if isBound && own.Addr().IsGlobalUnicast() {
			all = append(all, netip.AddrPortFrom(own.Addr(), bound.Port()))
		}
	}
	return all
}
