package session_test

import (
	"encoding/hex"
	"strings"
	"testing"

	"github.com/serialspan/serialspan/bridge/session"
)

func TestFailure(t *testing.T) {
	for name, row := range map[string]struct {
		cause session.Cause
		text  string
		want  session.Cause
	}{
		"the key beats the text": {session.CauseRefused, "set by a jumper", session.CauseRefused},
		"away":                   {session.CauseAway, "", session.CauseAway},
		"changed":                {session.CauseChanged, "", session.CauseChanged},
		"a newer cause":          {99, "set by attic", session.CauseRefused},
	} {
		if got := (session.Control{Kind: session.KindFailed, Cause: row.cause, Text: row.text}).Failure(); got != row.want {
			t.Errorf("%s: got %d, want %d", name, got, row.want)
		}
	}

	if got := (session.Control{Kind: session.KindPort, Text: "device is gone"}).Failure(); got != 0 {
		t.Errorf("Failure of a KindPort control = %d, want 0", got)
	}
}

func TestKeysOfTheUARTOnTheWire(t *testing.T) {
	end := session.NewEnd(0)
	if err := end.Connect(0, 0, session.DefaultWindow); err != nil {
		t.Fatal(err)
	}
	control := func(c session.Control) []byte {
		if ok, err := end.Control(c); !ok {
			t.Fatal(err)
		}
		return end.Output(0, nil)
	}

	open, _ := session.AppendOpen(nil, session.Open{Protocol: 1, Device: "d", ID: session.ID{1}, Window: 1, Unopened: true, Restates: 3})
	accept, _ := session.AppendAccept(nil, session.Accept{Protocol: 1, ID: session.ID{1}, Window: 1, Raises: 2})
	for end, frame := range map[string][]byte{
		"181af5181b03": open,
		"1102":         accept,
		"a2010a0e02":   control(session.Control{Kind: session.KindFailed, Cause: session.CauseAway}),
		"a201030ff5":   control(session.Control{Kind: session.KindModem, AtOpen: true}),
	} {
		if got := hex.EncodeToString(frame); !strings.HasSuffix(got, end) {
			t.Errorf("%s does not end with %s", got, end)
		}
	}
}
