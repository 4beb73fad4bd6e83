package run

import (
	"errors"
	"strings"
	"testing"

	"go.uber.org/goleak"

	"github.com/serialspan/serialspan/bridge/client"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

func TestCommand(t *testing.T) {
	for _, row := range []struct{ names, links, program, want string }{
		{"a", "", "{} {} -p={} {a} {b} {", "{} /0 -p=/0 /0 {b} {"},
		{"a@x b", "b=/l", "p {a} {a@x} {b} {}x", "p /0 /0 /l {}x"},
		{"a@x a@y", "a@y=/l", "p {a} {a@x} {a@y}", "p {a} /0 /l"},
		{"zone=attic", "/l=1", "p {zone=attic}", "p /l=1"},
		{"a", "/{a}", "p {}", "p /{a}"},
		{"a", "", `p {{}} {{a}} {"x":{a}} {{b}}`, `p {} {a} {"x":/0} {{b}}`},
		{"a b", "", "p {{}} -I={{}} {b}", "p {} -I={} /1"},
		{"", "", "p", "is missing"},
		{"a", "", "", "is missing"},
		{"a a", "", "p", "listed twice"},
		{"a b", "", "p --port={}", "write {a} or {b}"},
		{"a b", "/l", "p", "use --link NAME=PATH"},
		{"a", "a=", "p", "has no valid path"},
		{"a", "/l /m", "p", "has two links"},
		{"a b", "a=/l b=/./l", "p", "two devices have the link"},
	} {
		c, err := NewCommand(strings.Fields(row.names), strings.Fields(row.links), strings.Fields(row.program), client.TakeNormal)
		if err != nil {
			if !errors.Is(err, client.Invalid) || !strings.Contains(err.Error(), row.want) {
				t.Errorf("%+v: NewCommand returned %v, want %q", row, err, row.want)
			}
			continue
		}

		paths := []string{"/0", "/1"}[:len(c.Devices)]
		for i, d := range c.Devices {
			if d.Link != "" {
				paths[i] = d.Link
			}
		}
		if got := strings.Join(c.arguments(paths), " "); got != row.want {
			t.Errorf("%+v: the arguments are %q, want %q", row, got, row.want)
		}
	}
}

func TestPortReplacesAnInheritedOne(t *testing.T) {
	got := strings.Join(withPort([]string{"SERIALSPAN_PORT=tcp://10.0.0.1:80", "SERIALSPAN_PORT_80=x"}, "/0"), " ")
	if want := "SERIALSPAN_PORT_80=x SERIALSPAN_PORT=/0"; got != want {
		t.Errorf("the environment is %q, want %q", got, want)
	}
}
