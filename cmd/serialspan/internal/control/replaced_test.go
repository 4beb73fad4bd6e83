package control_test

import (
	"bytes"
	"context"
	"io"
	"log/slog"
	"maps"
	"math/rand/v2"
	"os"
	"path/filepath"
	"sync"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/serialspan/serialspan/bridge/attach"
	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/bridge/handover"
	"github.com/serialspan/serialspan/tests/wait"
)

// A process that serves an attachment through the agent hands it over to a new process while data is flowing. The
// session must continue without losing data.
func TestProgramReplaced(t *testing.T) {
	agent := newAgent()
	socket, dir := serve(t, agent), t.TempDir()
	spec := client.AttachmentSpec{Device: "garage-zwave", PTY: client.File{Link: filepath.Join(dir, "tty")}}
	ctx, cancel := context.WithCancel(t.Context())
	var programs sync.WaitGroup
	defer programs.Wait()
	defer cancel()

	start := func() *attach.Attacher {
		store, err := handover.Open(ctx, filepath.Join(dir, "hand.sock"), slog.New(slog.DiscardHandler))
		if err != nil {
			t.Fatal(err)
		}
		a := attach.New(attach.Config{Agent: client.New(client.Config{Socket: socket}), Files: store})
		if _, err := a.Attach(spec, attach.Requester{}); err != nil {
			t.Fatal(err)
		}
		programs.Go(func() {
			if err := store.Run(ctx, a.Run); err != nil {
				t.Error(err)
			}
		})
		if err := a.WaitSetUp(ctx); err != nil {
			t.Fatal(err)
		}
		return a
	}

	start()
	app, err := os.OpenFile(spec.PTY.Link, os.O_RDWR|unix.O_NOCTTY|unix.O_NONBLOCK, 0)
	if err != nil {
		t.Fatal(err)
	}
	defer app.Close()
	app.SetDeadline(time.Now().Add(wait.Limit))

	sent := make([]byte, 1<<19)
	rand.NewChaCha8([32]byte{1}).Read(sent)
	programs.Go(func() {
		if _, err := app.Write(sent); err != nil {
			t.Error(err)
		}
	})
	have := make([]byte, len(sent))
	quarter := len(have) / 4
	if _, err := io.ReadFull(app, have[:quarter]); err != nil {
		t.Fatal(err)
	}

	before := agent.PortSessions()
	for i := 1; i < 4; i++ {
		a := start()
		if _, err := io.ReadFull(app, have[i*quarter:(i+1)*quarter]); err != nil {
			t.Fatal(err)
		}
		if s := a.Statuses()[0]; s.Gaps > 0 || s.Resumed != i {
			t.Errorf("got %d gaps and %d resumes, want 0 and %d", s.Gaps, s.Resumed, i)
		}
	}

	if after := agent.PortSessions(); !bytes.Equal(have, sent) || len(before) != 1 || !maps.Equal(before, after) {
		t.Errorf("echo intact = %v, sessions before %v and after %v; want true and the same single session", bytes.Equal(have, sent), before, after)
	}
}
