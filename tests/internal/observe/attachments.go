package observe

import (
	"errors"
	"fmt"
	"os"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/tests/internal/lab"
	"github.com/serialspan/serialspan/tests/wait"
)

// WantLink checks that the link still points to the PTY that the program opened.
func WantLink(t *testing.T, link, was string) {
	t.Helper()
	if now, err := os.Readlink(link); err != nil || now != was {
		t.Errorf("%s points to %q, %v; want the original PTY %q", link, now, err, was)
	}
}

// SessionOf returns the agent's only session, which must be on the given device.
func SessionOf(t *testing.T, c *client.Client, device string) client.Session {
	t.Helper()
	all, err := c.Sessions(t.Context())
	if err == nil && (len(all) != 1 || all[0].Device != device) {
		err = errors.New("want one on " + device)
	}
	if err != nil {
		t.Fatalf("sessions are %+v: %v", all, err)
	}
	return all[0]
}

// WaitAttachment waits until the agent has exactly one attachment, at where and in the given state.
func WaitAttachment(t *testing.T, c *client.Client, where string, state client.AttachmentState) {
	t.Helper()
	wait.For(t, fmt.Sprintf("%s to be %s", where, state), func() error {
		all, err := c.Attachments(t.Context())
		if err != nil {
			return err
		}
		if len(all) != 1 || all[0].Where != where || all[0].State != state {
			return fmt.Errorf("attachments are %+v", all)
		}
		return nil
	})
}

// WaitResumedWithGaps waits until the consumer's only session is connected and has at least the given number of
// gaps. The new gap proves that the consumer has noticed the owner's restart.
func WaitResumedWithGaps(t *testing.T, consumer *lab.Agent, link string, gaps int) {
	t.Helper()
	wait.For(t, "the session to resume with a gap", func() error {
		all, err := consumer.Client().Sessions(t.Context())
		if err == nil && (len(all) != 1 || all[0].Gaps < gaps) {
			err = fmt.Errorf("sessions are %+v", all)
		}
		return err
	})
	consumer.WaitAttachment(link, client.AttachmentConnected)
}

// SpeedOf returns a terminal's baud rate, and then changes it to next unless next is 0.
func SpeedOf(t *testing.T, tty *os.File, next uint32) (speed uint32) {
	t.Helper()
	modes, err := unix.IoctlGetTermios(int(tty.Fd()), unix.TCGETS2)
	if err != nil {
		t.Fatal(err)
	}
	if speed = modes.Ospeed; next != 0 {
		modes.Cflag, modes.Ispeed, modes.Ospeed = modes.Cflag&^unix.CBAUD|unix.BOTHER, next, next
		if err := unix.IoctlSetTermios(int(tty.Fd()), unix.TCSETS2, modes); err != nil {
			t.Fatal(err)
		}
	}
	return speed
}
