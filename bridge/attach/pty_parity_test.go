package attach_test

import (
	"io"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/serialspan/serialspan/bridge/internal/protocol/modbus"
	"github.com/serialspan/serialspan/bridge/line"
	"github.com/serialspan/serialspan/bridge/profile"
	"github.com/serialspan/serialspan/bridge/use"
	"github.com/serialspan/serialspan/tests/wait"
)

// setsParity sets the parity flags that a PTY preserves (INPCK and PARODD), and then writes a byte.
func (c *consumer) setsParity(iflag, cflag uint32) {
	c.w.t.Helper()
	editTTY(c.w.t, c.app, func(s *unix.Termios) { s.Iflag, s.Cflag = iflag, s.Cflag&^unix.PARODD|cflag })
	c.write()
	c.w.take(1)
}

func (c *consumer) problems() string { return strings.Join(c.attacher.Problems(), "\n") }

func TestParityProblem(t *testing.T) {
	for _, tt := range []struct {
		rule         string
		iflag, cflag uint32
		want         string
	}{
		{"19200n81", unix.INPCK, 0, "; if the program is set to even parity and gets no valid data, set line: 19200e81"},
		{"9600e71", unix.INPCK, unix.PARODD, "wants odd parity, but the device has even parity, and a PTY cannot change that; set line: 9600o71"},
		{"19200e81", unix.INPCK, 0, ""},
		{"19200e81", 0, 0, ""},
		{"19200n81", 0, 0, ""},
	} {
		w := newLineFixture(t, profile.Rule{Line: mustParse(t, tt.rule)})
		c := w.consumer(1, line.Settings{}, false)
		c.awaitShown(mustParse(t, tt.rule))
		c.app = openTTY(t, c.spec.PTY.Link)

		c.setsParity(tt.iflag, tt.cflag)
		if have := c.problems(); !strings.Contains(have, tt.want) || (have == "") != (tt.want == "") {
			t.Errorf("%+v: problems = %q, want %q", tt, have, tt.want)
		}
	}
}

// mbpoll restores the terminal settings before it exits. The parity problem must stay visible after that, until
// the next program uses the PTY.
func TestParityProblemOutlivesTheProgram(t *testing.T) {
	w := newLineFixture(t, profile.Rule{})
	c := w.consumer(1, line.Settings{}, false)
	c.app = openTTY(t, c.spec.PTY.Link)
	c.setsParity(unix.INPCK, 0)
	c.setsParity(0, 0)
	c.forget()
	wait.For(w.t, "state", returns(use.Ready, func() use.State { return c.status().State }))
	for _, word := range []string{"line: 115200e81", "--usb", "serialspan run lab"} {
		if have := c.problems(); !strings.Contains(have, word) {
			t.Errorf("the problems are %q, want %q in them", have, word)
		}
	}
	c.app = openTTY(t, c.spec.PTY.Link)
	c.setsParity(0, 0)
	if have := c.problems(); have != "" {
		t.Errorf("problems with the next program = %q, want none", have)
	}
}

// INPCK alone raises the problem only until the device sends valid data. PARODD leaves no doubt.
func TestParityProblemDependsOnTheData(t *testing.T) {
	response := string(modbus.Seal([]byte{1, 3, 2, 0x80, 0xfe}))
	for name, tt := range map[string]struct {
		cflag      uint32
		sent       string
		isReported bool
	}{
		"NMEA":                  {0, "$GPHDT,274.07,T*03\r\n", false},
		"LX200":                 {0, "+45\xdf30#", false},
		"Modbus":                {0, response + response[:3], false},
		"garbled Modbus":        {0, response[:4] + "\x00" + response[5:], true},
		"7E1 text read as 8N1":  {0, "\xafISk5\\\xb2M\xd4\xb1\xb74\x8d\n", true},
		"text, then garbage":    {0, strings.Repeat("text", 200) + strings.Repeat("\xff\x00", 100), true},
		"text, with odd parity": {unix.PARODD, "$GPHDT,274.07,T*03\r\n", true},
	} {
		t.Run(name, func(t *testing.T) {
			w := newLineFixture(t, profile.Rule{})
			c := w.consumer(1, line.Settings{}, false)
			c.app = openTTY(t, c.spec.PTY.Link)
			c.setsParity(unix.INPCK, tt.cflag)
			if c.problems() == "" {
				t.Error("no problem while the device is silent, want one")
			}

			_, _ = io.WriteString(withLock(w, func() *stickPort { return w.port }).FromDevice, tt.sent)
			if _, err := io.ReadFull(c.app, make([]byte, len(tt.sent))); err != nil {
				t.Fatal(err)
			}
			wait.For(t, "the problem is reported", returns(tt.isReported, func() bool { return c.problems() != "" }))
		})
	}
}
