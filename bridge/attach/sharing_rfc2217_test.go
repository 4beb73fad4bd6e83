package attach_test

import (
	"io"
	"net"
	"slices"
	"strings"
	"testing"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/bridge/profile"
	"github.com/serialspan/serialspan/tests/wait"
)

// Commands of an RFC 2217 client.
const (
	willComPort = "\xff\xfb\x2c"
	baud9600    = "\xff\xfa\x2c\x01\x00\x00\x25\x80\xff\xf0"
	baud1200    = "\xff\xfa\x2c\x01\x00\x00\x04\xb0\xff\xf0"
	evenParity  = "\xff\xfa\x2c\x03\x03\xff\xf0"
	breakOn     = "\xff\xfa\x2c\x05\x05\xff\xf0"
)

// On a shared RFC 2217 port, each client's change is applied on top of the current settings, whichever client set
// them.
func TestShareLines(t *testing.T) {
	b := newPinFixture(t, profile.Rule{}, 0)
	_, dial := b.attachAs(client.KindRFC2217, shared)
	one, two := dial(), dial()
	for _, step := range []struct {
		by         net.Conn
		says, want string
	}{
		{one, baud9600, "9600n81"}, {two, baud1200, "1200n81"}, {one, baud9600, "9600n81"}, {two, evenParity, "9600e81"},
	} {
		_, _ = io.WriteString(step.by, willComPort+step.says)
		wait.Until(b.t, "the line "+step.want, func() bool {
			all := b.publisher.Sessions()
			return len(all) == 1 && all[0].Line.String() == step.want
		})
	}
}

// If a client disconnects during a break, the break ends, so that the other clients can keep using the device.
func TestShareEndsBreak(t *testing.T) {
	b := newPinFixture(t, profile.Rule{}, 0)
	_, dial := b.attachAs(client.KindRFC2217, shared)
	await := func(what string) {
		wait.Until(b.t, what, func() bool {
			b.mu.Lock()
			defer b.mu.Unlock()
			return slices.ContainsFunc(b.port.Happened(), func(text string) bool { return strings.HasSuffix(text, what) })
		})
	}
	stays, leaves := dial(), dial()
	_, _ = io.WriteString(stays, willComPort)
	_, _ = io.WriteString(leaves, willComPort+breakOn)
	await("break on")
	_ = leaves.Close()
	await("break off")
}
