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

	"github.com/serialspan/serialspan/bridge/internal/port"
	"github.com/serialspan/serialspan/mesh/system"
)

// ErrLoop refuses an address at which this agent listens itself.
var ErrLoop = errors.New("this agent is listening on that address, which would create a loop")

// errReset ends a connection by Port.Reset.
var errReset = &AwayError{Cause: "a request to the gateway timed out", Next: "check its power and the network"}

// AwayError says why there is no connection to a gateway. It unwraps to port.ErrGone. Its texts
// do not change between attempts that fail in the same way.
type AwayError struct {
	Cause string
	Next  string // what a person can do
	// IsRefusal: the gateway is there and turns the client away, as one does that has another client.
	IsRefusal bool
}

// Error returns the cause.
func (e *AwayError) Error() string { return e.Cause }

// Unwrap returns port.ErrGone.
func (e *AwayError) Unwrap() error { return port.ErrGone }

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
		return fmt.Errorf("%w; use the gateway's own address", ErrLoop)
	case errors.Is(err, system.ConnectionRefused):
		return &AwayError{IsRefusal: true, Cause: "the gateway refused the connection", Next: "check the port, that its serial server is running, and that no other client is connected"}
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

// closedEarlyError is the error for a connection that ended right after its begin. said are the bytes
// that came before: ser2net writes its reason there.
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
		return &AwayError{Cause: "the gateway closed the connection", Next: "check the gateway"}
	}
	return &AwayError{Cause: "the connection to the gateway was lost: " + innermost(err), Next: "check its power and the network"}
}

// innermost returns the text of the cause without the addresses around it, whose local port changes.
func innermost(err error) string {
	for errors.Unwrap(err) != nil {
		err = errors.Unwrap(err)
	}
	return err.Error()
}
