package control

import (
	"context"
	"errors"

	"github.com/serialspan/serialspan/bridge/attach"
	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/bridge/profile"
	"github.com/serialspan/serialspan/bridge/publish"
	"github.com/serialspan/serialspan/bridge/use"
	"github.com/serialspan/serialspan/mesh/identity"
	"github.com/serialspan/serialspan/registry"
)

// Agent carries out the requests of the control API. Its methods must be safe for concurrent use. An error
// that is a *client.Error, or wraps a client.Code, keeps its code in the response. All other errors become
// client.Failed.
type Agent interface {
	Cluster
	Reachability
	Owner
	Consumer
	Health
	Reporter
	Inspector
	WebAccess
	RemovalPreviewer

	Status() client.Status
	// Watch returns a channel that signals when the result of another method may have changed, and a
	// function that ends the watch. Changes of byte counts need no signal.
	Watch() (changes <-chan struct{}, stop func())
	// Separate gives up this host's identity. After a restart, the agent is a new member.
	Separate(request client.SeparateRequest) (client.SeparateAnswer, error)
}

// Cluster is the part of an Agent that handles cluster membership.
type Cluster interface {
	// IsStarting reports whether the agent has just started, and has not heard from the other members yet.
	IsStarting() bool
	// AwaitStart returns when IsStarting is false, which takes 10 s at most, or when ctx is done.
	AwaitStart(ctx context.Context)
	// Ping measures the path to the member with this name, alias or NodeID.
	Ping(ctx context.Context, node string) (client.Pong, error)
	// Connect opens a lasting connection to the member with this name, alias or NodeID, before a program
	// opens one of its devices.
	Connect(ctx context.Context, node string) error
	// Invite creates an invitation to the cluster.
	Invite() (client.Invitation, error)
	// RotateSecret begins to rotate the cluster secret, and returns the new key number. Status
	// shows the progress.
	RotateSecret(ctx context.Context, request client.RotateRequest) (uint32, error)
	// RemoveNode removes the host with this name, alias or NodeID.
	RemoveNode(ctx context.Context, node string) (client.Removal, error)
	// RemoveNodeKeepingSecret is like RemoveNode, but never rotates the cluster secret.
	RemoveNodeKeepingSecret(ctx context.Context, node string) (client.Removal, error)
	// TakeIdentityBack applies to an agent that runs from a backup of another member. It makes the agent
	// use that member's identity after the next restart. It returns the temporary NodeID that the agent
	// has used instead, or zero if there is no identity to restore.
	TakeIdentityBack(ctx context.Context) (stoodIn identity.NodeID, err error)
}

// RemovalPreviewer is the part of an Agent that says what a removal would do.
type RemovalPreviewer interface {
	// PreviewRemoval says what RemoveNode, or with keepSecret RemoveNodeKeepingSecret, would do now.
	PreviewRemoval(ctx context.Context, node string, keepSecret bool) (client.RemovalPreview, error)
}

// Reachability is the part of an Agent that knows which members respond.
type Reachability interface {
	Nodes() []client.Node
	// PathSizes finds out how large a datagram may be on the path to each member. It returns when
	// ctx is done at the latest.
	PathSizes(ctx context.Context) []client.PathSize
}

// Owner is the part of an Agent that manages this host's devices.
type Owner interface {
	// Ports lists the serial ports of this host.
	Ports() []client.SerialPort
	// Gateways searches this host's networks for gateways.
	Gateways(ctx context.Context) ([]client.Gateway, error)
	// Publish publishes a port or a gateway. The server has already validated the request.
	Publish(ctx context.Context, request client.PublishRequest) (client.SerialPort, error)
	// Unpublish stops publishing a port or a gateway.
	Unpublish(ctx context.Context, port string) (client.SerialPort, error)
	// Declare replaces the declared rules.
	Declare(request client.DeclareRequest) error
	// AcceptBoard records the board that the agent runs on, if a different board was recorded before.
	AcceptBoard() (changed bool, err error)
}

// Consumer is the part of an Agent that uses devices.
type Consumer interface {
	Devices() []client.Device
	// AwaitDevice is like AwaitStart, but also returns as soon as Resolve finds the name.
	AwaitDevice(ctx context.Context, name string)
	// Resolve returns the device that NAME or NAME@NODE currently refers to.
	Resolve(name string) (client.Resolution, error)
	// Accept makes this host use the device that currently has the name, even if it used a different
	// device under that name before.
	Accept(name string) (client.Resolution, error)
	Attachments() []client.Attachment
	// Attach creates an attachment. The server has already validated spec, but has not resolved its
	// device. Attach returns when the PTY or listener exists, and does not wait for the device.
	// CallerOf(ctx) identifies the caller.
	Attach(ctx context.Context, spec client.AttachmentSpec) (client.Attachment, error)
	// Detach removes the attachment with this ID. CallerOf(ctx) identifies the caller.
	Detach(ctx context.Context, id string) error
	// Offer offers a device to Home Assistant. Attachments then lists the offer. CallerOf(ctx) identifies the caller.
	Offer(ctx context.Context, request client.OfferRequest) (client.OfferAnswer, error)
	// ESPHome lists the devices that are offered to Home Assistant, and returns their key.
	ESPHome() client.ESPHomeAnswer
	// Signal sets modem lines of a device, or resets it, and returns when that is done. note is a
	// remark for the user, "" if there is none.
	Signal(ctx context.Context, device string, words []string) (note string, err error)
	// Uses returns the functions that programs' sessions use to find devices and reach their owners. The
	// server ignores Hold and Window.
	Uses() use.Config
	// AddIncident records an incident that a program has reported as an event. The server has already
	// checked its kind. CallerOf(ctx) identifies the caller.
	AddIncident(ctx context.Context, i use.Incident)
}

// Health is the part of an Agent that detects problems.
type Health interface {
	// AskNodes pings the other members, so that Status, Nodes and Devices show which ones do not respond.
	// It takes less than a second.
	AskNodes(ctx context.Context)
	// FollowNodes is the variant of AskNodes for a watch. It sends nothing over a metered link.
	FollowNodes(ctx context.Context)
}

// Reporter is the part of an Agent that reports the sessions and events of devices.
type Reporter interface {
	Sessions() []client.Session
	// Events returns the events whose number is greater than after. With 0 it returns all events.
	Events(after uint64) []client.Event
	// Timeline returns the owner's report on its device, with the events of both hosts.
	Timeline(ctx context.Context, device string) (client.DeviceReport, error)
}

// Inspector is the part of an Agent that asks other members for their problems and ports.
type Inspector interface {
	HostReport(ctx context.Context, node string) (client.HostReport, error)
}

// WebAccess is the part of an Agent that leads users to the web UI. Both methods fail unless the agent itself
// holds the web UI's port.
type WebAccess interface {
	// WebUI returns the addresses of the web UI.
	WebUI() (client.WebUIAnswer, error)
	// SignInCode is like WebUI, but also issues a code. The server has already checked that the caller is privileged.
	SignInCode() (client.WebUIAnswer, error)
}

// Restarter is an Agent that can restart.
type Restarter interface {
	// Restart begins the restart, and returns immediately.
	Restart() error
}

// APIError converts err to an error with a code of the control API. It returns nil for nil.
func APIError(err error) error {
	if err == nil {
		return nil
	}
	if coded, ok := errors.AsType[*client.Error](err); ok {
		return coded
	}

	for _, row := range []struct {
		is   error
		code client.Code
		next string
	}{
		{registry.ErrNotFound, client.NotFound, ""}, // the error's text already includes the next step
		{registry.ErrAway, client.Away, ""},         // likewise
		{registry.ErrAmbiguous, client.Ambiguous, ""},
		{registry.ErrChanged, client.Changed, ""},
		{attach.ErrNoAttachment, client.NotFound, "see `serialspan attachments`"},
		{attach.ErrPlaceTaken, client.Exists, "see `serialspan attachments`"},
		{profile.ErrNoRecipe, client.NotFound, "\"serialspan resolve NAME\" lists the available recipes"},
		{profile.ErrProfile, client.Invalid, ""},
		{publish.ErrNotUSB, client.Unsupported, "power-cycle it manually"},
		{publish.ErrStickInUse, client.Busy, "stop using it first"},
	} {
		if errors.Is(err, row.is) {
			return client.Errorf(row.code, row.next, "%v", err)
		}
	}
	return client.AsError(err)
}
