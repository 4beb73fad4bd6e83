package client

import (
	"context"
	"net/http"
	"net/netip"
)

// WebUIAnswer is the response to GET /v1/ui and POST /v1/ui/code.
type WebUIAnswer struct {
	API string `json:"api"`
	// Addresses holds the IP and port that the agent has bound. If it listens on all addresses, the list has
	// 127.0.0.1, followed by the host's network addresses. It is never empty.
	Addresses []netip.AddrPort `json:"addresses"`
	// NeedsToken says that a browser must also send the token in http.token_file, unless it uses a listed proxy.
	NeedsToken bool `json:"needs_token,omitempty"`
	// NeedsProxy says that only the addresses in http.proxies have access.
	NeedsProxy bool `json:"needs_proxy,omitempty"`
	// Code signs one browser tab in, within five minutes. Only POST /v1/ui/code sets it.
	Code string `json:"code,omitempty"`
}

// Link returns the URL of the web UI at an address, which is one of Addresses or a tunnel to it. If there is
// a Code, the link signs its user in.
func (a WebUIAnswer) Link(address netip.AddrPort) string {
	link := "http://" + address.String() + "/"
	if a.Code != "" {
		link += "#code=" + a.Code
	}
	return link
}

// WebUI returns the addresses of the agent's web UI. If the agent is not serving it, the error says why.
func (c *Client) WebUI(ctx context.Context) (WebUIAnswer, error) {
	return call[WebUIAnswer](ctx, c, http.MethodGet, "/v1/ui", nil)
}

// SignInCode is like WebUI, but also returns a new Code, which grants the rights of the admin token. The error
// is Refused unless the caller is root or the agent's user.
func (c *Client) SignInCode(ctx context.Context) (WebUIAnswer, error) {
	return call[WebUIAnswer](ctx, c, http.MethodPost, "/v1/ui/code", nil)
}
