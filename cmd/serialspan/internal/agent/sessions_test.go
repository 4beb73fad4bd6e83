package agent_test

import (
	"bufio"
	"fmt"
	"io"
	"net"
	"os"
	"testing"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/tests/wait"
)

// Each kind of consumer is listed once on its own host, under the owner's session ID, until it closes.
func TestSessionsListsEveryConsumer(t *testing.T) {
	edge := newLoopbackFixture(t, base+fmt.Sprintf(stickRule, ttyStick(t), ""))
	edge.start()
	desk := consumerOf(t, edge)

	check := func(port io.ReadWriteCloser, kind client.Kind, user string) {
		t.Helper()
		defer port.Close()
		wait.CloseIfHung(t, "the port", port)
		sent, _ := fmt.Fprint(port, "PING\n")
		response, err := bufio.NewReader(port).ReadString('\n')
		if err != nil {
			t.Fatal(err)
		}

		all := desk.Sessions()
		if len(all) != 1 {
			t.Fatalf("%s: sessions are %+v, want one", kind, all)
		}
		s := all[0]
		got := fmt.Sprintln(s.ID, s.Device, s.Role, s.Peer, s.State, s.Kind, s.User)
		if want := fmt.Sprintln(edge.Sessions()[0].ID, "stick consumer garage open", kind, user); got != want {
			t.Errorf("the session is %q, want %q", got, want)
		}
		wait.Until(t, "the byte counts", func() bool {
			s := desk.Sessions()[0]
			return s.Sent == uint64(sent) && s.Received == uint64(len(response))
		})

		port.Close()
		wait.Until(t, "the session to end", func() bool { return len(desk.Sessions())+len(edge.Sessions()) == 0 })
	}

	for _, kind := range []client.Kind{client.KindConsole, client.KindPort} {
		port, err := desk.ctl.OpenPort(t.Context(), "stick", client.PortOptions{Kind: kind})
		if err != nil {
			t.Fatal(err)
		}
		check(port, kind, fmt.Sprint("user ", os.Geteuid()))
	}

	attached, err := desk.ctl.Attach(t.Context(), client.AttachmentSpec{Device: "stick", TCP: "127.0.0.1:0"})
	if err != nil {
		t.Fatal(err)
	}
	conn, err := net.Dial("tcp", attached.Where)
	if err != nil {
		t.Fatal(err)
	}
	check(conn, client.KindTCP, "")
}
