package client

import (
	"context"
	"net/http"
	"net/url"

	"github.com/serialspan/serialspan/mesh/identity"
)

// Key is the state of the cluster secret on a node.
type Key struct {
	Number uint32 `json:"number"`         // of the key in use; it grows with each rotation, from 1
	Oldest uint32 `json:"oldest"`         // the oldest key with which a former member may still rejoin
	Next   uint32 `json:"next,omitempty"` // the key that members are getting, not in use yet; 0: none
	// Behind are the names of live members that use another key, as far as this node knows.
	Behind []string `json:"behind,omitempty"`
	// Rotation is the last one that this node began since its start; nil: none.
	Rotation *Rotation `json:"rotation,omitempty"`
}

// Rotation is the progress of a rotation.
type Rotation struct {
	Number uint32 `json:"number"` // of the new key
	// Phase is "hand-out" (members are getting the new secret), "switch" (they begin to use
	// it), "done", or "overtaken" (another member's rotation replaced this one).
	Phase   string    `json:"phase"`
	Has     []string  `json:"has"`     // members that have the new secret, without this node
	Missing []Missing `json:"missing"` // members that do not have it
}

// Missing is a member that does not have the new secret.
type Missing struct {
	Node string          `json:"node"`
	ID   identity.NodeID `json:"id"`
	Why  string          `json:"why"`
}

// RotateRequest asks for a new cluster secret.
type RotateRequest struct {
	// DropOld: older secrets are refused at once. Members that are away now need the new secret
	// from a person.
	DropOld bool `json:"drop_old,omitempty"`
	// Force: rotate even if a member has not removed a node that this node has removed. That member
	// gives the removed node the new secret.
	Force bool `json:"force,omitempty"`
}

// Removal is the result of removing a node.
type Removal struct {
	Node string          `json:"node"` // its name
	ID   identity.NodeID `json:"id"`
	// Everywhere: members that list this node in cluster.admins have removed the node too.
	// Otherwise only this node has.
	Everywhere bool `json:"everywhere"`
	// RotateSecret: rotate the cluster secret. The removed node still has it, and whoever has
	// it can join.
	RotateSecret bool `json:"rotate_secret"`
	// Notes say what a person has to do next.
	Notes []string `json:"notes"`
}

// Invitation lets one machine join the cluster.
type Invitation struct {
	// Code is the argument of "serialspan join" on the other machine. It works once.
	Code string `json:"code"`
	// Addresses of this node, IP:PORT, the best first. Code contains them too. Public: one of them
	// is a public IPv4 address on an interface or in mesh.advertise, which other networks can reach.
	Addresses []string `json:"addresses"`
	Public    bool     `json:"public"`
	Lifetime  Seconds  `json:"lifetime_s"`
	// Notes say what else a person has to do.
	Notes []string `json:"notes"`
	// Via is the URL for "serialspan join --via", if this node announces a WebSocket.
	Via string `json:"via,omitempty"`
}

// Invite makes an invitation. The error is Refused if the caller may not do that.
func (c *Client) Invite(ctx context.Context) (Invitation, error) {
	answer, err := call[InvitationAnswer](ctx, c, http.MethodPost, "/v1/invite", nil)
	return answer.Invitation, err
}

// RotateSecret starts a rotation of the cluster secret and returns the number of the new key. The
// agent completes the rotation; Status.Key shows its progress. The error is Refused if the caller
// or this node may not do that, or if a removed node could get the new secret.
func (c *Client) RotateSecret(ctx context.Context, request RotateRequest) (uint32, error) {
	answer, err := call[RotateAnswer](ctx, c, http.MethodPost, "/v1/secret/rotate", request)
	return answer.Number, err
}

// RemoveNode removes a node from the cluster, for good. node is a name, an alias, a NodeID, or the first
// 8 or more characters of that. The error is NotFound, Refused, Invalid, or Ambiguous if node fits two
// members, even if one of them is offline.
func (c *Client) RemoveNode(ctx context.Context, node string) (Removal, error) {
	answer, err := call[RemovalAnswer](ctx, c, http.MethodPost, "/v1/nodes/remove?node="+url.QueryEscape(node), nil)
	return answer.Removal, err
}

// Restart makes the agent stop and start again, with its files as they are then. It returns before
// the agent has stopped. The error is Unsupported if systemd runs the agent: restart its unit.
func (c *Client) Restart(ctx context.Context) error {
	_, err := call[SignalAnswer](ctx, c, http.MethodPost, "/v1/restart", nil)
	return err
}
