package client

import (
	"context"
	"net/http"
	"net/url"

	"github.com/serialspan/serialspan/mesh/identity"
)

// Key is the state of the cluster secret on a host.
type Key struct {
	Number uint32 `json:"number"`         // number of the key in use; starts at 1 and increases with each rotation
	Oldest uint32 `json:"oldest"`         // the oldest key with which a former member may still rejoin
	Next   uint32 `json:"next,omitempty"` // the key that is being distributed and is not in use yet; 0 if there is none
	// Admin is set if this host is in its own cluster.admins.
	Admin bool `json:"admin,omitempty"`
	// Behind names the online members that use a different key, as far as this host knows.
	Behind []string `json:"behind,omitempty"`
	// Rotation is the last rotation that this agent began since it started, or nil.
	Rotation *Rotation `json:"rotation,omitempty"`
}

// Rotation is the progress of a rotation.
type Rotation struct {
	Number uint32 `json:"number"` // number of the new key
	// Phase is "hand-out" (members are getting the new secret), "switch" (they begin to use
	// it), "done", or "overtaken" (another member's rotation replaced this one).
	Phase   string    `json:"phase"`
	Has     []string  `json:"has"`     // members that have the new secret, excluding this host
	Missing []Missing `json:"missing"` // members that do not have it
	// Supersedes is set if a rotation with RotateRequest.DropOld has failed, and is the number of its key. The
	// members in Unconfirmed did not confirm that key, so this rotation has replaced it, and drops no older secret.
	Supersedes  uint32    `json:"supersedes,omitempty"`
	Unconfirmed []Missing `json:"unconfirmed,omitempty"`
}

// Missing is a member that does not have the new secret.
type Missing struct {
	Node string          `json:"node"`
	ID   identity.NodeID `json:"id"`
	Why  string          `json:"why"`
}

// RotateRequest asks for a new cluster secret.
type RotateRequest struct {
	// DropOld makes the cluster reject older secrets immediately. Members that are offline at the time
	// must be given the new secret manually. If a member that is online does not confirm the new secret,
	// nothing is dropped; see Rotation.Supersedes.
	DropOld bool `json:"drop_old,omitempty"`
	// DropAnyway is like DropOld, but also locks out the members that are online and do not confirm.
	DropAnyway bool `json:"drop_anyway,omitempty"`
	// Force rotates the secret even if some member still accepts a host that this host has removed. That
	// member will pass the new secret to the removed host.
	Force bool `json:"force,omitempty"`
}

// Removal is the result of removing a host.
type Removal struct {
	Node string          `json:"node"` // name of the removed host
	ID   identity.NodeID `json:"id"`
	// Everywhere is set if this host is an admin. The members that list it in cluster.admins then apply the
	// removal when it reaches them. In a cluster without admins, see NewKey instead.
	Everywhere bool `json:"everywhere"`
	// Has and Missing name the members that have confirmed an admin's removal, and those that have not. They omit
	// the members that get it through a hub.
	Has     []string `json:"has,omitempty"`
	Missing []string `json:"missing,omitempty"`
	// Unconfirmed is set if neither a hub nor, without one, any member has confirmed an admin's removal. This host
	// must then stay on.
	Unconfirmed bool `json:"unconfirmed,omitempty"`
	// NewKey is the number of the secret to which this removal rotates, or 0. Each member without cluster.admins
	// refuses the removed host once it has that secret.
	NewKey uint32 `json:"new_key,omitempty"`
	// RotateSecret is set if the user should rotate the cluster secret. The removed host still has the
	// secret, and anyone who has it can join.
	RotateSecret bool `json:"rotate_secret"`
	// Notes say what the user has to do next.
	Notes []string `json:"notes"`
}

// RemovalPreview is what the removal of a host would do now.
type RemovalPreview struct {
	Node string          `json:"node"` // name of the host
	ID   identity.NodeID `json:"id"`
	// Rotates is set if the removal would rotate the cluster secret.
	Rotates bool `json:"rotates"`
	// Admitting names the members that may still admit the host afterwards.
	Admitting []string `json:"admitting,omitempty"`
	// Notes say both in words.
	Notes []string `json:"notes"`
}

// RemovalPreviewRequest describes a removal.
type RemovalPreviewRequest struct {
	Node       string `json:"node"`                  // as for RemoveNode
	KeepSecret bool   `json:"keep_secret,omitempty"` // as with RemoveNodeKeepingSecret
}

// Invitation lets one host join the cluster.
type Invitation struct {
	// Code is the argument of "serialspan join" on the other host. It works once.
	Code string `json:"code"`
	// Addresses lists this host's addresses as IP:PORT, best first. Code contains them too. Public is set
	// if one of them is a public IPv4 address, on an interface or in mesh.advertise, that other networks
	// can reach.
	Addresses []string `json:"addresses"`
	Public    bool     `json:"public"`
	Lifetime  Seconds  `json:"lifetime_s"`
	// Notes say what else the user has to do.
	Notes []string `json:"notes"`
	// Via is the URL for "serialspan join --via", if this host announces a WebSocket.
	Via string `json:"via,omitempty"`
}

// Invite creates an invitation. The error is Refused if the caller is not permitted to do this.
func (c *Client) Invite(ctx context.Context) (Invitation, error) {
	answer, err := call[InvitationAnswer](ctx, c, http.MethodPost, "/v1/invite", nil)
	return answer.Invitation, err
}

// RotateSecret starts a rotation of the cluster secret and returns the number of the new key. The agent
// completes the rotation; Status.Key shows its progress. The error is Refused if the caller or this host
// may not do that, or if a removed host could get the new secret.
func (c *Client) RotateSecret(ctx context.Context, request RotateRequest) (uint32, error) {
	answer, err := call[RotateAnswer](ctx, c, http.MethodPost, "/v1/secret/rotate", request)
	return answer.Number, err
}

// RemoveNode permanently removes a host from the cluster. node is a name, an alias, a NodeID, or the first
// 8 or more characters of a NodeID. The error is NotFound, Refused, Invalid, or Ambiguous if node matches
// two members, even if one of them is offline.
//
// Without cluster.admins, it usually rotates the cluster secret too; see Removal.NewKey.
func (c *Client) RemoveNode(ctx context.Context, node string) (Removal, error) {
	answer, err := call[RemovalAnswer](ctx, c, http.MethodPost, "/v1/nodes/remove?node="+url.QueryEscape(node), nil)
	return answer.Removal, err
}

// RemoveNodeKeepingSecret is like RemoveNode, but never rotates the cluster secret.
func (c *Client) RemoveNodeKeepingSecret(ctx context.Context, node string) (Removal, error) {
	answer, err := call[RemovalAnswer](ctx, c, http.MethodPost, "/v1/nodes/remove?keep_secret=true&node="+url.QueryEscape(node), nil)
	return answer.Removal, err
}

// PreviewRemoval says what a removal would do, and changes nothing. It asks the members, which can take 5 s. Its errors
// are those of RemoveNode.
func (c *Client) PreviewRemoval(ctx context.Context, request RemovalPreviewRequest) (RemovalPreview, error) {
	answer, err := call[RemovalPreviewAnswer](ctx, c, http.MethodPost, "/v1/nodes/preview-removal", request)
	return answer.RemovalPreview, err
}

// Restart makes the agent stop and start again, and read its files again. It returns before the agent has
// stopped. The error is Unsupported if systemd runs the agent; restart its unit instead.
func (c *Client) Restart(ctx context.Context) error {
	_, err := call[SignalAnswer](ctx, c, http.MethodPost, "/v1/restart", nil)
	return err
}
