package gateway

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net"
	"os"
	"strings"

	"github.com/serialspan/serialspan/bridge/internal/kernel/port"
	"github.com/serialspan/serialspan/mesh/problem"
	"github.com/serialspan/serialspan/mesh/system"
	"github.com/serialspan/serialspan/registry"
)

// ErrLoop is returned for an address on which this agent itself is listening.
var ErrLoop = errors.New("this agent is listening on that address, which would create a loop")

// errReset is the error of a connection that Port.Reset has ended.
var errReset = &AwayError{Cause: "a request to the gateway timed out", Next: "check its power and the network"}

// ErrSilent is the error of a connection that was reset because the gateway had stopped responding.
var ErrSilent = &AwayError{Cause: registry.DetailSilent, Next: "check its power and the network"}

// errClosedByGateway is the error of a connection that the gateway has closed in order, as it does after its idle timeout.
var errClosedByGateway = &AwayError{Cause: "the gateway closed the connection", Next: "check the gateway"}

// AwayError says why there is no connection to a gateway. It unwraps to port.ErrGone. Its texts
// do not change between attempts that fail in the same way.
type AwayError struct {
	Cause string
	Next  string // what a person can do
	// IsRefusal is true if the gateway is reachable but rejects the connection, as it does when it
	// already has a client.
	IsRefusal bool

	reason error // what an ESPHome device has said, or nil
}

// Error returns the cause.
func (e *AwayError) Error() string { return e.Cause }

// Unwrap returns port.ErrGone.
func (e *AwayError) Unwrap() error { return port.ErrGone }

// Is reports whether target is the error of package esphome that e explains.
func (e *AwayError) Is(target error) bool { return e.reason == target }

// dialError explains a failed dial.
func dialError(err error) error {
	const checkNetwork = "check its power, its address and the network"
	if away, ok := errors.AsType[*AwayError](err); ok {
		return away
	}
	if lookup, ok := errors.AsType[*net.DNSError](err); ok {
		if lookup.IsNotFound {
			return &AwayError{Cause: "the gateway's host name was not found", Next: "check its power, and correct the name or use its IP address"}
		}
		return &AwayError{Cause: "the gateway's host name cannot be resolved", Next: "check this host's DNS server, or use the IP address"}
	}

	switch {
	case errors.Is(err, ErrLoop):
		return problem.Advise(ErrLoop, "use the gateway's own address")
	case errors.Is(err, system.ConnectionRefused):
		return &AwayError{
			IsRefusal: true,
			Cause:     "the gateway refused the connection",
			Next:      "check the port, that its serial server is running, and that no other client is connected",
		}
	case errors.Is(err, system.HostUnreachable), errors.Is(err, system.NetworkUnreachable), errors.Is(err, system.HostDown):
		return &AwayError{Cause: "no route to the gateway", Next: checkNetwork}
	case errors.Is(err, context.DeadlineExceeded), errors.Is(err, os.ErrDeadlineExceeded), errors.Is(err, system.TimedOut):
		return &AwayError{Cause: "no route to the gateway, or it is not responding", Next: checkNetwork}
	case errors.Is(err, system.ConnectionReset):
		return closedEarlyError(nil)
	case errors.Is(err, fs.ErrNotExist):
		return &AwayError{Cause: "the socket does not exist", Next: "start the program that creates it, or correct the path"}
	case errors.Is(err, fs.ErrPermission):
		return &AwayError{Cause: "the agent is not allowed to connect to the gateway", Next: "check the permissions of the socket, or this host's firewall"}
	}
	return &AwayError{Cause: "cannot connect to the gateway: " + innermost(err), Next: checkNetwork}
}

// closedEarlyError returns the error for a connection that ended right after it was established.
// received holds the bytes that arrived on it, which is where ser2net puts its reason.
func closedEarlyError(received []byte) error {
	const longest = 80
	cause := "the gateway accepted, then closed the connection"
	text := strings.Join(strings.Fields(string(received)), " ")
	if text != "" && len(text) <= longest && !strings.ContainsFunc(text, func(c rune) bool { return c < ' ' || c > '~' }) {
		cause += fmt.Sprintf(" (it said %q)", text)
	}
	return &AwayError{IsRefusal: true, Cause: cause, Next: "disconnect its other client, and check its client limit and its serial port"}
}

// endError explains the end of an established connection.
func endError(err error) error {
	if errors.Is(err, io.EOF) {
		return errClosedByGateway
	}
	return &AwayError{Cause: "the connection to the gateway was lost: " + innermost(err), Next: "check its power and the network"}
}

// innermost returns the text of the innermost cause. It omits the addresses in the outer errors,
// because the local port differs on each attempt.
func innermost(err error) string {
	for errors.Unwrap(err) != nil {
		err = errors.Unwrap(err)
	}
	return err.Error()
}
