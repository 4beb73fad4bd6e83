package service

import (
	"strings"
	"testing"
)

func TestDescribeOutdated(t *testing.T) {
	const older, different = "still runs", "a different version"
	for _, test := range []struct{ running, own, want string }{
		{"0.9.0", "0.10.0", older},
		{"0.10.0", "0.10.0", ""},
		{"0.11.0", "0.10.0", ""},
		{"0.10.0-rc1", "0.10.0", different},
		{"0.10.0", "0.10.0-3-g89abcde", different},
		{"0.10.0", "0.10.0-dirty", ""},
		{"0123456", "89abcde", different},
		{"0.10.0", "dev-0123456789ab", different},
		{"dev-0123456789ab", "dev-89abcdef0123", different},
		{"0.10.1-0.20270104120000-0123456789ab", "0.10.1-0.20270105120000-89abcdef0123", different},
		{"0123456", "dev-0123456789ab", ""},
		{"0.10.0-3-g0123456-dirty", "0.10.1-0.20270104120000-0123456789ab+dirty", ""},
		{"dev", "0.10.0", ""},
		{"0123456", "dev", ""},
		{"", "0.10.0", ""},
	} {
		got := describeOutdated(test.running, test.own)
		showsBoth := strings.Contains(got, test.running) && strings.Contains(got, test.own)
		if (got == "") != (test.want == "") || (got != "" && !(showsBoth && strings.Contains(got, test.want))) {
			t.Errorf("%+v: got %q", test, got)
		}
	}
}

func TestOnlyTheServiceIsOutdated(t *testing.T) {
	if notes := OutdatedNotes("/home/user/agent.sock", "0.9.0", "0.10.0"); notes != nil {
		t.Errorf("an agent that is not the service has the notes %v, want none", notes)
	}
}
