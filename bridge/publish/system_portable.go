//go:build !linux || portable

package publish

import (
	"context"
	"log/slog"
	"slices"
	"strings"
	"time"

	"github.com/serialspan/serialspan/bridge/internal/chans"
	"github.com/serialspan/serialspan/bridge/internal/kernel/port"
	"github.com/serialspan/serialspan/bridge/pathwatch"
)

// listInterval is how often the ports are listed.
const listInterval = time.Second

// watchPorts calls changed when the list of ports differs from the one before, until ctx is done.
func watchPorts(ctx context.Context, _ *slog.Logger, changed func()) error {
	ticker := time.NewTicker(listInterval)
	defer ticker.Stop()
	listed, _ := port.List() // the Publisher reports this error when it lists the ports itself
	changed()
	for chans.Wait(ctx, ticker.C) {
		before := listed
		listed, _ = port.List()
		if !slices.Equal(before, listed) {
			changed()
		}
	}
	return nil
}

// watchPaths calls changed for ttys that are not in the list: PTYs and links. It leaves out the COM
// ports of Windows, because checking the path of a COM port opens it.
func watchPaths(ctx context.Context, paths []string, changed func()) error {
	files := slices.DeleteFunc(slices.Clone(paths), func(path string) bool { return !strings.HasPrefix(path, "/") })
	return pathwatch.Watch(ctx, pathwatch.Existence, changed, files...)
}

// errNoPlace is why a port cannot be replugged.
var errNoPlace error = needsLinux{}

// needsLinux wraps ErrNotUSB, because the remedy is the same.
type needsLinux struct{}

func (needsLinux) Error() string { return "only a Linux host can replug a stick" }
func (needsLinux) Unwrap() error { return ErrNotUSB }

func replugUSB(port.Host, string, string) (switched bool, err error) { return false, errNoPlace }
