package console

import (
	"errors"
	"slices"
	"testing"

	"go.uber.org/goleak"

	"github.com/serialspan/serialspan/bridge/line"
)

func TestConsoleKeys(t *testing.T) {
	for _, test := range []struct {
		name string
		in   []string // input, split into separate reads
		send string
		does []action
	}{
		{"plain", []string{"abc"}, "abc", nil},
		{"quit", []string{"ab\x01\x18cd"}, "ab", []action{quit}},
		{"quit in pieces", []string{"ab\x01", "\x18"}, "ab", []action{quit}},
		{"Ctrl-A", []string{"\x01\x01b"}, "\x01b", nil},
		{"Ctrl-A in pieces", []string{"\x01", "\x01", "\x18"}, "\x01\x18", nil},
		{"unknown command", []string{"a\x01qb"}, "ab", nil},
		{"Ctrl-X alone", []string{"\x18"}, "\x18", nil},
		{"status and more", []string{"a\x01\x16b\x01", "\x16c"}, "abc", []action{ctrlV, ctrlV}},
		{"help", []string{"\x01?a\x01\x08b"}, "ab", []action{'?', ctrlH}},
		{"break", []string{"a\x01\x1cb\x1c"}, "ab\x1c", []action{ctrlBackslash}},
		{"Ctrl-S alone", []string{"\x13"}, "\x13", nil},
		{"lines", []string{"\x01\x02\x01\x15\x01\x04\x01\x19\x01\x09\x01\x0a\x01\x06\x01\x14\x01\x07\x01\x13x"}, "x",
			[]action{ctrlB, ctrlU, ctrlD, ctrlY, ctrlI, ctrlJ, ctrlF, ctrlT, ctrlG, ctrlS}},
	} {
		var keys consoleKeys
		var send []byte
		var does []action
		for _, piece := range test.in {
			for p := []byte(piece); len(p) > 0; {
				part, do, rest := keys.feed(p)
				send = append(send, part...)
				if do != sendOnly {
					does = append(does, do)
				}
				if p = rest; do == quit {
					p = nil
				}
			}
		}

		if string(send) != test.send || !slices.Equal(does, test.does) {
			t.Errorf("%s: got the data %q and actions %v, want %q and %v", test.name, send, does, test.send, test.does)
		}
	}
}

func TestConsoleLine(t *testing.T) {
	parse := func(text string) line.Settings {
		s, err := line.Parse(text)
		if err != nil {
			t.Fatal(err)
		}
		return s
	}

	for _, test := range []struct {
		from string
		key  action
		want string
	}{
		{"9600n81", ctrlU, "19200n81"},
		{"10000n81", ctrlU, "19200n81"},
		{"10000n81", ctrlD, "9600n81"},
		{"300n81", ctrlD, "300n81"},
		{"921600n81", ctrlU, "921600n81"},
		{"2000000n81", ctrlU, "2000000n81"},
		{"2000000n81", ctrlD, "921600n81"},
		{"9600n81", ctrlY, "9600o81"},
		{"9600s81", ctrlY, "9600n81"},
		{"9600n82", ctrlI, "9600n72"},
		{"9600n62", ctrlI, "9600n51.5"},
		{"9600n51.5", ctrlI, "9600n82"},
		{"9600n51", ctrlJ, "9600n51.5"},
		{"9600n82", ctrlJ, "9600n81"},
		{"9600n81/rtscts", ctrlF, "9600n81/xonxoff"},
		{"9600n81/xonxoff", ctrlF, "9600n81"},
	} {
		if have := nextLine(parse(test.from), test.key); have != parse(test.want) {
			t.Errorf("%s, key %#x: %v, want %s", test.from, test.key, have, test.want)
		}
	}

	if s, err := parseLine("57600", parse("9600e71/rtscts")); err != nil || s != parse("57600e71/rtscts") {
		t.Errorf("parse a bare baud rate: got %v, %v; want 57600e71/rtscts", s, err)
	}
	if s, err := parseLine("57600o72", parse("9600e71/rtscts")); err != nil || s != parse("57600o72") {
		t.Errorf("parse full settings: got %v, %v; want 57600o72", s, err)
	}
	for _, wrong := range []string{"0", "fast", "9600x81", "-1"} {
		if _, err := parseLine(wrong, line.Default()); err == nil {
			t.Errorf("parseLine accepted %q", wrong)
		}
	}
}

// TestRestoreOnPanic: the terminal is restored before a panic is shown.
func TestRestoreOnPanic(t *testing.T) {
	restored := false
	c := &console{restore: func() { restored = true }}
	func() {
		defer func() {
			if recover() == nil {
				t.Error("the panic was swallowed")
			}
		}()
		func() {
			defer c.restoreOnPanic()
			panic(errors.New("a bug"))
		}()
	}()
	if !restored {
		t.Error("the terminal was not restored before the panic went on")
	}
}

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }
