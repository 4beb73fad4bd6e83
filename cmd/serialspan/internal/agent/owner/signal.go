package owner

import (
	"context"
	"errors"
	"time"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/bridge/profile"
	"github.com/serialspan/serialspan/cmd/serialspan/internal/control"
	"github.com/serialspan/serialspan/mesh/identity"
	"github.com/serialspan/serialspan/registry"
)

// SignalProtocol asks the owner of a device to set its modem lines. The owner runs the whole sequence,
// so that the timing does not depend on the network. The request is a SignalRequest, and the response is
// a client.ErrorAnswer (see cluster.Cluster.Ask).
const SignalProtocol = "signal/1"

// SignalRequest is the request of SignalProtocol.
type SignalRequest struct {
	Device string   `json:"device"` // the name under which the owner publishes the device
	Words  []string `json:"words"`  // the argument for profile.ParseSignal
}

// SignalMargin is how long a request may take in addition to its own waits.
const SignalMargin = 10 * time.Second

// serveSignal carries out the request of another member, or of a command on this host.
func (o *Owner) serveSignal(ctx context.Context, request SignalRequest, from identity.NodeID) any {
	response := client.ErrorAnswer{API: client.Version}
	var err error
	if response.Note, err = o.signalHere(ctx, request, from); err != nil {
		response.Error = client.AsError(control.APIError(err))
	} else {
		o.log.Info("device signalled", "device", request.Device, "node", from.Short())
	}
	return response
}

// signalHere carries out a request of a member on a device of this host.
func (o *Owner) signalHere(ctx context.Context, request SignalRequest, from identity.NodeID) (note string, err error) {
	steps, recipe, err := profile.ParseSignal(request.Words)
	if err != nil {
		return "", err
	}

	if err := o.recovery.await(ctx, from); err != nil {
		return "", err
	}
	if !o.Publisher.Allows(request.Device, from) {
		if _, err := o.registry.Resolve(request.Device+"@"+o.mesh.Self().String(), nil); errors.Is(err, registry.ErrNotFound) {
			return "", err
		}
		const next = "add its NodeID to allow in the device's rule, or if it is already listed, run `serialspan status` on the device's host"
		return "", client.Errorf(client.Refused, next, "signal %q: %s may not open it", request.Device, o.cluster.NameOf(from))
	}

	switch recipe {
	case "":
		return "", o.Publisher.Signal(ctx, request.Device, steps)
	case profile.Replug:
		switched, err := o.Publisher.Replug(request.Device)
		if err == nil && !switched {
			note = "its power stayed on, because its USB hub cannot switch individual ports; if the problem persists, unplug the stick and plug it back in"
		}
		return note, err
	}
	return "", o.Publisher.Reset(ctx, request.Device, recipe)
}
