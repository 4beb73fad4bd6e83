package control

import (
	"bufio"
	"bytes"
	"errors"
	"os"
	"testing"

	"github.com/serialspan/serialspan/bridge/session"
)

// Only root and the agent's own user may claim a device, because a claimed device cannot be taken over.
func TestClaimNeedsPrivileges(t *testing.T) {
	frame, err := session.AppendOpen(nil, session.Open{Protocol: session.Protocol, Device: "x", ID: session.ID{1}, Window: 1, Claim: "home/zwave"})
	if err != nil {
		t.Fatal(err)
	}
	for _, test := range []struct {
		user int
		want error
	}{{0, nil}, {os.Geteuid(), nil}, {os.Geteuid() + 1000, session.ErrProtocol}} {
		p := programStream{caller: Caller{User: test.user}}
		if _, err := p.readOpen(bufio.NewReader(bytes.NewReader(frame))); !errors.Is(err, test.want) {
			t.Errorf("user %d: %v, want %v", test.user, err, test.want)
		}
	}
}

func TestMonitorOfAnOrdinaryUserIsUnprivileged(t *testing.T) {
	frame, err := session.AppendOpen(nil, session.Open{Protocol: session.Protocol, Device: "x", ID: session.ID{1}, Window: 1, ReadOnly: true})
	if err != nil {
		t.Fatal(err)
	}
	for user, want := range map[int]bool{0: false, os.Geteuid() + 1000: true} {
		p := programStream{caller: Caller{User: user}}
		if open, err := p.readOpen(bufio.NewReader(bytes.NewReader(frame))); err != nil || open.Unprivileged != want {
			t.Errorf("user %d: Unprivileged is %t, with the error %v; want %t", user, open.Unprivileged, err, want)
		}
	}
}
