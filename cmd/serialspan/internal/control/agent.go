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

// Agent does the work. Its methods may be called by several goroutines at once. Errors that are a
// *client.Error, or wrap a client.Code, keep their code in the answer. All others become
// client.Failed.
type Agent interface {
	Cluster
	Reachability
	Owner
	Consumer
	Health
	Reporter
	Inspector

	Status() client.Status
	// Watch returns a channel that signals when a result of another method may have changed,
	// and a function that ends it. Byte counts need no signal.
	Watch() (changes <-chan struct{}, stop func())
	// Separate gives up the node's identity. After its restart the agent is a new node.
	Separate(request client.SeparateRequest) (client.SeparateAnswer, error)
}

// Cluster is the part of an Agent that is a member of the cluster.
type Cluster interface {
	// IsStarting reports whether the agent has just started, and has not heard its members yet.
	IsStarting() bool
	// AwaitStart returns when IsStarting is false, which takes 10 s at most, or when ctx is done.
	AwaitStart(ctx context.Context)
	// Ping measures the path to the member with this name, alias or NodeID.
	Ping(ctx context.Context, node string) (client.Pong, error)
	// Connect makes a kept connection to such a member, ahead of a program's open.
	Connect(ctx context.Context, node string) error
	// Invite makes an invitation to the cluster.
	Invite() (client.Invitation, error)
	// RotateSecret begins to rotate the cluster secret, and returns the new key number. Status
	// shows the progress.
	RotateSecret(ctx context.Context, request client.RotateRequest) (uint32, error)
	// RemoveNode removes the node with this name, alias or NodeID.
	RemoveNode(ctx context.Context, node string) (client.Removal, error)
	// TakeIdentityBack makes the agent, from its restart on, the member whose backup it runs on. It returns
	// the NodeID that has stood in for that member, zero if there is nothing to take back.
	TakeIdentityBack(ctx context.Context) (stoodIn identity.NodeID, err error)
}

// Reachability is the part of an Agent that knows which members answer.
type Reachability interface {
	Nodes() []client.Node
	// PathSizes finds out how large a datagram may be on the path to each member. It returns when
	// ctx is done at the latest.
	PathSizes(ctx context.Context) []client.PathSize
}

// Owner is the part of an Agent that has this host's devices.
type Owner interface {
	// Ports lists the serial ports of this machine.
	Ports() []client.SerialPort
	// Gateways asks the networks of this machine for gateways.
	Gateways(ctx context.Context) ([]client.Gateway, error)
	// Publish publishes a port or a gateway; the request has been checked.
	Publish(ctx context.Context, request client.PublishRequest) (client.SerialPort, error)
	// Unpublish stops publishing one of them.
	Unpublish(ctx context.Context, port string) (client.SerialPort, error)
	// AcceptBoard records the board that the agent runs on, if another one was recorded.
	AcceptBoard() (changed bool, err error)
}

// Consumer is the part of an Agent that uses devices.
type Consumer interface {
	Devices() []client.Device
	// AwaitDevice is AwaitStart, but also returns as soon as Resolve finds the name.
	AwaitDevice(ctx context.Context, name string)
	// Resolve returns the device that NAME or NAME@NODE means now.
	Resolve(name string) (client.Resolution, error)
	// Accept makes this machine use the device that has the name now, whichever device it used
	// under that name before.
	Accept(name string) (client.Resolution, error)
	Attachments() []client.Attachment
	// Attach makes an attachment. spec has been checked, apart from its device. Attach returns when
	// the PTY or listener is there. It doesn't wait for the device. CallerOf(ctx) is the caller.
	Attach(ctx context.Context, spec client.AttachmentSpec) (client.Attachment, error)
	// Detach removes the attachment with this ID. CallerOf(ctx) is the caller.
	Detach(ctx context.Context, id string) error
	// ESPHome lists the devices that are offered to Home Assistant, and returns their key.
	ESPHome() client.ESPHomeAnswer
	// Signal sets modem lines of a device, or resets it, and returns when that is done. note is a
	// remark for the user, "" if there is none.
	Signal(ctx context.Context, device string, words []string) (note string, err error)
	// Uses returns the functions with which sessions of programs find devices and reach their
	// owners. Hold and Window are not used.
	Uses() use.Config
	// AddIncident makes an event of what a program reports; its kind is known. CallerOf(ctx) is the caller.
	AddIncident(ctx context.Context, i use.Incident)
}

// Health is the part of an Agent that looks for problems.
type Health interface {
	// AskNodes pings the other nodes, so that Status, Nodes and Devices show which ones don't
	// answer. It takes less than a second.
	AskNodes(ctx context.Context)
	// FollowNodes is AskNodes for a watch. It sends nothing over a metered line.
	FollowNodes(ctx context.Context)
}

// Reporter is the part of an Agent that reports what goes on with devices.
type Reporter interface {
	Sessions() []client.Session
	// Events returns the events after the one with this number; 0: all.
	Events(after uint64) []client.Event
	// Timeline returns the owner's report on its device, with the events of both hosts.
	Timeline(ctx context.Context, device string) (client.DeviceReport, error)
}

// Inspector is the part of an Agent that asks other members for their problems and ports.
type Inspector interface {
	HostReport(ctx context.Context, node string) (client.HostReport, error)
}

// Restarter is an Agent that can restart.
type Restarter interface {
	// Restart begins the restart, and returns at once.
	Restart() error
}

// APIError returns err with its code of the control API. nil stays nil.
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
		{registry.ErrNotFound, client.NotFound, ""}, // its text has the next step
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
