package console

import (
	"bytes"
	"context"
	"io"
	"os"
	"slices"
	"time"

	"github.com/serialspan/serialspan/bridge/capture"
	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/bridge/session"
	"github.com/serialspan/serialspan/cmd/serialspan/internal/cli/terminal"
	"github.com/serialspan/serialspan/cmd/serialspan/internal/cli/view"
)

const (
	// pastShown is how many earlier bytes a console shows at its start: about a screen.
	pastShown = 2000
	// pastSince is the greatest age of these bytes, pastTimeout how long to wait for them.
	pastSince, pastTimeout = 24 * time.Hour, 2 * time.Second
)

// pastOf returns the last lines that a device sent. It returns nil if the device has no
// history, or if the input is no terminal.
func pastOf(ctx context.Context, in io.Reader, agent *client.Client, device string) []byte {
	if f, ok := in.(*os.File); !ok || !terminal.Is(f) {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, pastTimeout)
	defer cancel()
	found, err := agent.Resolve(ctx, device)
	if err != nil || !slices.Contains(found.Device.Capabilities, session.CapabilityHistory) {
		return nil // the open reports errors
	}
	history, err := agent.OpenHistory(ctx, device, pastSince)
	if err != nil {
		return nil
	}
	var last []byte
	err = view.ReadAlong(ctx, history, func(e capture.Event) error {
		if e.Kind == capture.Live {
			return io.EOF
		}
		if e.Kind == capture.FromDevice {
			last = append(last, e.Data...)
			last = last[max(0, len(last)-pastShown):]
		}
		return nil
	})
	if i := bytes.IndexByte(last, '\n'); i >= 0 && len(last) == pastShown {
		last = last[i+1:]
	}
	if err != nil {
		return nil
	}
	return bytes.TrimRight(last, "\r\n")
}
