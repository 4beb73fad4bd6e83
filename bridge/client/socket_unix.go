//go:build unix

package client

import (
	"context"
	"fmt"
	"net"
	"os"
	"path/filepath"
)

const (
	socketFile = "agent.sock"
	// nextWithoutAccess is the next step for a user who may not open the socket.
	nextWithoutAccess = "run it as root, or as a member of the socket's group (usually serialspan)"
)

// userSocket returns the default socket for a user other than root.
func userSocket() string {
	if dir := os.Getenv("XDG_RUNTIME_DIR"); filepath.IsAbs(dir) {
		return filepath.Join(dir, "serialspan", socketFile)
	}
	return filepath.Join(os.TempDir(), fmt.Sprintf("serialspan-%d", os.Geteuid()), socketFile)
}

func socketExists(path string) bool {
	_, err := os.Lstat(path)
	return err == nil
}

func dialSocket(ctx context.Context, path string) (net.Conn, error) {
	short, done, err := ShortSocketPath(path)
	if err != nil {
		return nil, err
	}
	defer done()
	return new(net.Dialer).DialContext(ctx, "unix", short)
}
