//go:build !linux || portable

package run

import (
	"context"
	"fmt"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/registry/naming"
)

// SetAccess does nothing, since Run makes no PTY.
func (c *Command) SetAccess(client.FileMode, string) error { return nil }

// Run fails, and says what to do instead.
func Run(_ context.Context, _ *client.Client, c Command, _ func(error)) error {
	next := fmt.Sprintf("run \"serialspan attach %s\", and give the program the rfc2217:// URL that it prints", naming.ShellWord(c.Devices[0].Name))
	return client.Errorf(client.Unsupported, next, "run: intercepting a program's serial port calls requires Linux")
}
