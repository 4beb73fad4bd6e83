//go:build !portable

package publish

import (
	"context"
	"log/slog"

	"github.com/serialspan/serialspan/bridge/internal/kernel/port"
	"github.com/serialspan/serialspan/bridge/pathwatch"
	"github.com/serialspan/serialspan/bridge/publish/internal/uevent"
)

// watchPorts calls changed for the kernel's events, until ctx is done.
func watchPorts(ctx context.Context, log *slog.Logger, changed func()) error {
	return uevent.Watch(ctx, log, changed)
}

// watchPaths calls changed for ttys without kernel events: PTYs and links.
func watchPaths(ctx context.Context, paths []string, changed func()) error {
	return pathwatch.Watch(ctx, pathwatch.Existence, changed, paths...)
}

// errNoPlace is the error for replugging a port whose USB port is not known.
var errNoPlace = ErrNotUSB

func replugUSB(host port.Host, place, ids string) (switched bool, err error) {
	return port.USB{Sysfs: host.Sysfs}.Replug(place, ids)
}
