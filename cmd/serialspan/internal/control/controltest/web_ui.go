package controltest

import (
	"net/netip"

	"github.com/serialspan/serialspan/bridge/client"
)

// WebUI implements control.Agent. It reports the default address.
func (a *Agent) WebUI() (client.WebUIAnswer, error) {
	return client.WebUIAnswer{Addresses: []netip.AddrPort{netip.MustParseAddrPort("127.0.0.1:9646")}}, nil
}

// SignInCode implements control.Agent. The code is always "CODE".
func (a *Agent) SignInCode() (client.WebUIAnswer, error) {
	ui, err := a.WebUI()
	ui.Code = "CODE"
	return ui, err
}

// CheckDevice returns the error of Resolve.
func (a *Agent) CheckDevice(query string) error {
	_, err := a.Resolve(query)
	return err
}
