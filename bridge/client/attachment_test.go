package client_test

import (
	"encoding/json"
	"errors"
	"strings"
	"testing"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/bridge/line"
)

func TestAttachmentSpec(t *testing.T) {
	for _, test := range []struct {
		name, json string
		kind       client.Kind
		where      string
		want       client.Code // 0 means no error
		text       string      // substring of the error
	}{
		{"PTY", `{"device": "a@b", "pty": {"link": "/run//x/", "mode": "0660", "owner": "0", "group": "dialout"}, "line": "9600e71"}`, client.KindPTY, "/run/x", 0, ""},
		{"TCP", `{"device": "a", "tcp": "localhost:1", "busy": "wait", "take": "force", "ephemeral": true}`, client.KindTCP, "localhost:1", 0, ""},
		{"RFC 2217", `{"device": "zone=a,kind=b", "rfc2217": ":1", "expose": true}`, client.KindRFC2217, ":1", 0, ""},
		{"no place", `{"device": "a"}`, "", "", client.Invalid, "set one of pty, tcp"},
		{"two places", `{"device": "a", "pty": {"link": "/x"}, "tcp": "127.0.0.1:1"}`, "", "", client.Invalid, "set one of pty, tcp"},
		{"no device", `{"device": "a b", "tcp": "127.0.0.1:1"}`, client.KindTCP, "127.0.0.1:1", client.Invalid, `attach "a b": device: "a b" is not a valid device name`},
		{"port beyond all", `{"device": "a", "tcp": "127.0.0.1:65536"}`, client.KindTCP, "127.0.0.1:65536", client.Invalid, "IP:PORT"},
		{"in another network", `{"device": "a", "rfc2217": "192.0.2.1:1"}`, client.KindRFC2217, "192.0.2.1:1", client.Refused, "--expose"},
		{"busy PTY", `{"device": "a", "pty": {"link": "/x"}, "busy": "kick"}`, client.KindPTY, "/x", client.Invalid, "busy"},
		{"the kernel's place", `{"device": "a", "pty": {"link": "/run/../dev/pts/x"}}`, client.KindPTY, "/dev/pts/x", client.Refused, "only the kernel"},
	} {
		t.Run(test.name, func(t *testing.T) {
			var s, again client.AttachmentSpec
			if err := json.Unmarshal([]byte(test.json), &s); err != nil {
				t.Fatal(err)
			}
			if s.Kind() != test.kind || s.Where() != test.where {
				t.Errorf("Kind, Where = %q, %q, want %q, %q", s.Kind(), s.Where(), test.kind, test.where)
			}

			err := s.Err()
			switch {
			case test.want == 0:
				if err != nil {
					t.Errorf("Err = %v, want nil", err)
				}
			case !errors.Is(err, test.want):
				t.Errorf("Err = %v, want %v", err, test.want)
			case !strings.Contains(err.Error(), test.text):
				t.Errorf("Err = %q, want it to contain %q", err, test.text)
			}

			text, err := json.Marshal(s)
			if err == nil {
				err = json.Unmarshal(text, &again)
			}
			if err != nil || again != s {
				t.Errorf("JSON %s decodes to %+v, %v, want %+v", text, again, err, s)
			}
		})
	}
}

// Each attachment kind maps to its own field of AttachmentSpec.
func TestAttachmentKinds(t *testing.T) {
	for _, k := range client.AttachmentKinds() {
		s := client.AttachmentSpec{Device: "a", Line: line.Default()}
		*k.Where(&s) = "/x:0"
		if s.Kind() != k.Kind || s.Where() != "/x:0" || s.HasFreePort() != (s.File() == nil) {
			t.Errorf("Kind, Where, HasFreePort = %s, %q, %v, want %s, /x:0, %v", s.Kind(), s.Where(), s.HasFreePort(), k.Kind, s.File() == nil)
		}
		if s.SetWhere("/y"); *k.Where(&s) != "/y" {
			t.Errorf("%s: spec after SetWhere = %+v, want /y in the kind's field", k.Kind, s)
		}
		if !strings.Contains(k.Usage, "`") {
			t.Errorf("%s: usage = %q, want a value name in backquotes", k.Kind, k.Usage)
		}
	}
}
