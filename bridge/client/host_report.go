package client

import (
	"context"
	"net/http"
	"net/url"

	"github.com/serialspan/serialspan/mesh/identity"
)

// HostReport is the response to GET /v1/nodes/report: a member's own problems, notes and serial ports.
// That member wrote the text, so do not trust it. The problems have no Actions, Affects or Hides.
type HostReport struct {
	API            string          `json:"api"`
	Node           string          `json:"node"`
	ID             identity.NodeID `json:"id"`
	Starting       bool            `json:"starting,omitempty"` // see Status.Starting
	Problems       []string        `json:"problems"`           // one line for each of ProblemDetails
	ProblemDetails []Problem       `json:"problem_details,omitempty"`
	Notes          []Problem       `json:"notes,omitempty"`
	Ports          []SerialPort    `json:"ports"`
	Truncated      bool            `json:"truncated,omitempty"` // some problems, notes or ports did not fit
}

// HostReport asks the member with this name, alias or NodeID. The error is Refused unless that member lists
// this host in cluster.admins, Away if it is offline, Busy if asked too often, and Unsupported if it is too old.
func (c *Client) HostReport(ctx context.Context, node string) (HostReport, error) {
	return call[HostReport](ctx, c, http.MethodGet, "/v1/nodes/report?node="+url.QueryEscape(node), nil)
}
