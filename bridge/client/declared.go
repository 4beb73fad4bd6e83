package client

import (
	"context"
	"encoding/json"
	"net/http"

	"github.com/serialspan/serialspan/mesh/identity"
)

// Declaration is a rule that a program keeps in the agent. The Kubernetes plugin sends one for each SerialDevice
// with spec.rule.
type Declaration struct {
	Name string `json:"name"` // name of the device
	// Source says where a user edits the rule, such as "SerialDevice generator: spec.rule". Messages append keys to it.
	Source string          `json:"source"`
	Rule   json.RawMessage `json:"rule"` // an item of devices.rules, without name
	// IsRestricted keeps the port unpublished after the declaration is gone. A rule with allow implies it.
	IsRestricted bool `json:"restricted,omitempty"`
}

// DeclareRequest holds all declarations for a host, in at most 1 MiB.
type DeclareRequest struct {
	// Devices follow the configured rules, in this order.
	Devices []Declaration `json:"devices"`
	// Replaced lists the members that were reinstalled with a new identity; see registry.Replacements.
	Replaced []Replacement `json:"replaced,omitempty"`
}

// Replacement holds a previous NodeID of a host, and its current one.
type Replacement struct {
	Previous identity.NodeID `json:"previous"`
	Current  identity.NodeID `json:"current"`
}

// Declare replaces the declarations of this host. They persist across restarts of the agent. An invalid
// declaration does not fail the call: it keeps its last valid version, and the status reports it.
func (c *Client) Declare(ctx context.Context, request DeclareRequest) error {
	_, err := call[struct{}](ctx, c, http.MethodPut, "/v1/declared", request)
	return err
}
