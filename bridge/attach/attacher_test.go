package attach_test

import (
	"context"
	"errors"
	"net"
	"os"
	"path/filepath"
	"testing"

	"github.com/serialspan/serialspan/bridge/attach"
	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/bridge/use"
	"github.com/serialspan/serialspan/registry"
	"github.com/serialspan/serialspan/tests/wait"
)

func TestAttach(t *testing.T) {
	b := newFixture(t, 0)
	dir := t.TempDir()
	ours, file := filepath.Join(dir, "ours"), filepath.Join(dir, "file")
	if err := os.WriteFile(file, []byte("precious"), 0o600); err != nil {
		t.Fatal(err)
	}
	taken, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer taken.Close()

	first := client.AttachmentSpec{Device: "lab", PTY: client.File{Link: ours}}
	for range 2 { // attaching it again changes nothing
		if s, err := b.attacher.Attach(first, attach.Requester{}); err != nil || s.ID != ours || s.State != use.Ready {
			t.Fatalf("Attach = %+v, %v, want a ready attachment with ID %q", s, err, ours)
		}
	}

	tests := []struct {
		name string
		spec client.AttachmentSpec
		want error // nil accepts any error
	}{
		{"no device", client.AttachmentSpec{TCP: "127.0.0.1:0"}, nil},
		{"neither PTY nor TCP", client.AttachmentSpec{Device: "lab"}, nil},
		{"both", client.AttachmentSpec{Device: "lab", TCP: "127.0.0.1:0", PTY: client.File{Link: ours}}, nil},
		{"no link", client.AttachmentSpec{Device: "lab", PTY: client.File{}}, nil},
		{"our own link", client.AttachmentSpec{Device: "other", PTY: client.File{Link: ours}}, attach.ErrPlaceTaken},
		{"somebody's file", client.AttachmentSpec{Device: "lab", PTY: client.File{Link: file}}, nil},
		{"no directory", client.AttachmentSpec{Device: "lab", PTY: client.File{Link: filepath.Join(dir, "no", "tty")}}, os.ErrNotExist},
		{"no group", client.AttachmentSpec{Device: "lab", PTY: client.File{Link: ours + "2", Group: "no such group"}}, nil},
		{"no user", client.AttachmentSpec{Device: "lab", PTY: client.File{Link: ours + "2", Owner: "no such user"}}, nil},
		{"an address in use", client.AttachmentSpec{Device: "lab", TCP: taken.Addr().String()}, nil},
	}
	for _, test := range tests {
		t.Run(test.name, func(t *testing.T) {
			s, err := b.attacher.Attach(test.spec, attach.Requester{})
			if err == nil || test.want != nil && !errors.Is(err, test.want) {
				t.Errorf("Attach = %+v, %v, want the error %v (any error if nil)", s, err, test.want)
			}
			if n := len(b.attacher.Statuses()); n != 1 {
				t.Errorf("got %d attachments, want 1", n)
			}
		})
	}

	if text, err := os.ReadFile(file); err != nil || string(text) != "precious" {
		t.Errorf("the existing file contains %q (error %v), want it unchanged", text, err)
	}

	if err := b.attacher.Detach("two"); !errors.Is(err, attach.ErrNoAttachment) {
		t.Errorf("Detach of an unknown ID = %v, want ErrNoAttachment", err)
	}
	if err := b.attacher.Detach(ours); err != nil {
		t.Error(err)
	}
}

// Run sets up the attachments that were added before it started.
func TestAttachBeforeRun(t *testing.T) {
	a := attach.New(attach.Config{})
	link := filepath.Join(t.TempDir(), "tty")
	for _, s := range []client.AttachmentSpec{
		{Device: "lab", PTY: client.File{Link: link}},
		{Device: "lab", PTY: client.File{Link: link + "/impossible"}},
	} {
		if s, err := a.Attach(s, attach.Requester{}); err != nil || s.State != use.Ready || !s.IsStarting {
			t.Fatalf("Attach before Run = %+v, %v, want a ready attachment that is still starting", s, err)
		}
	}

	ctx, cancel := context.WithCancel(context.Background())
	done := make(chan error)
	go func() { done <- a.Run(ctx) }()
	b := &fixture{t: t, states: make(chan registry.State)}
	wait.Until(b.t, "the first link exists and the second attachment has failed", func() bool {
		_, err := os.Lstat(link)
		return err == nil && !a.Statuses()[0].IsStarting && a.Statuses()[1].State == use.Failed
	})

	cancel()
	if err := wait.Receive(t, "the goroutine to end", done); err != nil {
		t.Error(err)
	}
	if _, err := os.Lstat(link); !errors.Is(err, os.ErrNotExist) {
		t.Errorf("the link outlives Run: %v", err)
	}
}

// Once the Started channel is closed, Attach returns the actual port number for a listener on port 0.
func TestStarted(t *testing.T) {
	for range 100 {
		a := attach.New(attach.Config{})
		ctx, cancel := context.WithCancel(t.Context())
		done := make(chan error)
		go func() { done <- a.Run(ctx) }()
		wait.Receive(t, "the start", a.Started())
		if s, err := a.Attach(client.AttachmentSpec{Device: "lab", TCP: "127.0.0.1:0"}, attach.Requester{}); err != nil || s.Where == "127.0.0.1:0" {
			t.Errorf("Attach = %+v, %v, want a nonzero port", s, err)
		}
		cancel()
		if err := wait.Receive(t, "the goroutine to end", done); err != nil {
			t.Error(err)
		}
	}
}
