package client

import (
	"context"
	"net/http"
)

// Gateway is a serial gateway that announces itself by mDNS in a network of the agent's machine.
// Any host there can announce one, so its texts are not trusted.
type Gateway struct {
	Address string `json:"address"`          // for Publish; it has the host's name, which stays when DHCP changes IP
	IP      string `json:"ip"`               // at the moment
	Name    string `json:"name"`             // as it calls itself
	Kind    string `json:"kind,omitempty"`   // "zigbee" or "zwave"; empty: not known
	Serial  string `json:"serial,omitempty"` // its serial number, if it tells one
	Device  string `json:"device,omitempty"` // the name under which this machine publishes it; empty: it does not
}

// GatewaysAnswer is the answer to GET /v1/gateways.
type GatewaysAnswer struct {
	API      string    `json:"api"`
	Gateways []Gateway `json:"gateways"`
}

// Gateways makes the agent ask its networks for gateways, which takes less than a second. It
// returns none if mesh.lan is off.
func (c *Client) Gateways(ctx context.Context) ([]Gateway, error) {
	var answer GatewaysAnswer
	err := c.call(ctx, http.MethodGet, "/v1/gateways", nil, &answer)
	return answer.Gateways, err
}
