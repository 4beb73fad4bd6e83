package servicemanager

import (
	"context"
	"errors"
	"log/slog"
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"golang.org/x/sys/unix"
)

func listenAt(t *testing.T, path string) *net.UnixListener {
	t.Helper()
	_ = os.Remove(path)
	listener, err := net.ListenUnix("unixpacket", &net.UnixAddr{Name: path, Net: "unixpacket"})
	if err != nil {
		t.Fatal(err)
	}
	return listener
}

// leaveSocket creates a stale socket file, such as a keeper leaves behind after a power cut.
func leaveSocket(t *testing.T, path string) {
	t.Helper()
	listener := listenAt(t, path)
	listener.SetUnlinkOnClose(false)
	if err := listener.Close(); err != nil {
		t.Fatal(err)
	}
}

func TestLateKeeper(t *testing.T) {
	for _, name := range []string{"first start", "power cut"} {
		t.Run(name, func(t *testing.T) {
			path := filepath.Join(t.TempDir(), "keeper")
			if name == "power cut" {
				leaveSocket(t, path)
			}
			synctest.Test(t, func(t *testing.T) {
				var log strings.Builder
				dialed := make(chan error, 1)
				go func() {
					conn, err := dialKeeper(t.Context(), path, slog.New(slog.NewTextHandler(&log, nil)))
					if err == nil {
						err = conn.Close()
					}
					dialed <- err
				}()

				time.Sleep(9 * time.Second)
				defer listenAt(t, path).Close()
				listening := time.Now()
				if err, took := <-dialed, time.Since(listening); err != nil || took > redialInterval {
					t.Errorf("dialKeeper returned %v after the keeper had run for %v, want nil within %v", err, took, redialInterval)
				}
				if strings.Count(log.String(), "waiting for the keeper") != 1 {
					t.Errorf("the log is %q, want one line about the wait", log.String())
				}
			})
		})
	}
}

func TestNoKeeper(t *testing.T) {
	dir := t.TempDir()
	leaveSocket(t, filepath.Join(dir, "dead"))
	for _, tt := range []struct {
		name, path string
		stopAfter  time.Duration // when the agent is told to stop
		wantAfter  time.Duration
		want       error
	}{
		{"no socket", "missing", time.Hour, 10 * time.Second, unix.ENOENT},
		{"dead keeper", "dead", time.Hour, 10 * time.Second, unix.ECONNREFUSED},
		{"the agent stops", "missing", time.Second, time.Second, unix.ENOENT},
		{"impossible path", "dead/keeper", time.Hour, 0, unix.ENOTDIR},
	} {
		t.Run(tt.name, func(t *testing.T) {
			t.Setenv(KeeperVariable, filepath.Join(dir, tt.path))
			synctest.Test(t, func(t *testing.T) {
				ctx, cancel := context.WithTimeout(t.Context(), tt.stopAfter)
				defer cancel()

				began := time.Now()
				manager, err := FromEnvironment(ctx, slog.New(slog.DiscardHandler))
				if _, ok := errors.AsType[*KeeperError](err); !ok || !errors.Is(err, tt.want) {
					t.Errorf("the error is %#v, want a KeeperError with %v", err, tt.want)
				}
				if took := time.Since(began); took != tt.wantAfter {
					t.Errorf("the agent waited for %v, want %v", took, tt.wantAfter)
				}
				if !manager.IsAbsent() {
					t.Error("the manager claims to have a keeper")
				}
			})
		})
	}
}
