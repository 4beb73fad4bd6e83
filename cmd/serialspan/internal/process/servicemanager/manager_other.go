//go:build !linux

package servicemanager

import (
	"context"
	"errors"
	"log/slog"
	"os"
	"syscall"
	"time"
)

// Manager does nothing on this system, because only Linux has a service manager that supports systemd's protocol.
type Manager struct{}

// FromEnvironment returns a Manager that does nothing.
func FromEnvironment(context.Context, *slog.Logger) (*Manager, error) { return &Manager{}, nil }

// Run returns immediately.
func (*Manager) Run(context.Context) {}

// Err returns nil.
func (*Manager) Err() error { return nil }

// Listens returns false.
func (*Manager) Listens() bool { return false }

// IsSystemd returns false.
func (*Manager) IsSystemd() bool { return false }

// Ready does nothing.
func (*Manager) Ready() error { return nil }

// Stopping does nothing.
func (*Manager) Stopping() error { return nil }

// Names returns no names.
func (*Manager) Names() []string { return nil }

// Take returns no files.
func (*Manager) Take(string) []*os.File { return nil }

// Keep returns errors.ErrUnsupported.
func (*Manager) Keep(string, ...syscall.Conn) error { return errors.ErrUnsupported }

// Drop does nothing.
func (*Manager) Drop(string) error { return nil }

// Keep fails, since there are no PTYs to keep.
func Keep(context.Context, string, time.Duration, func([]*os.File), *slog.Logger) error {
	return errors.New("keep: only supported on Linux; on this system, just run \"serialspan agent\"")
}
