package compat

import (
	"errors"
	"fmt"
	"io"
	"net"
	"slices"
	"testing"
	"time"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/bridge/line"
	"github.com/serialspan/serialspan/tests/internal/lab"
	"github.com/serialspan/serialspan/tests/wait"
)

// testMembers040 exercises the protocol features added in 0.4.0: persistent connections, whose stream headers
// carry the connection's age, hupcl for RFC 2217 clients, and a device's former name in events. The consumer runs
// the binary near, and the owner runs far.
func testMembers040(t *testing.T, near, far string) {
	secret, address := lab.NewSecretBy(t, near), lab.FreeUDP(t)
	board := lab.NewUART(t, 0, func(e lab.UARTEvent) []byte { return []byte(e.Bytes) })
	owner := lab.StartAgentWith(t, lab.AgentOptions{Program: far, UARTs: []*lab.UART{board}}, "owner", secret, lab.Settings{
		"mesh":    lab.Settings{"listen": address},
		"devices": lab.Settings{"rules": []lab.Settings{{"match": lab.Settings{"path": board.Path}, "name": "board", "hupcl": "on"}}},
	})
	consumer := lab.StartAgentBy(t, near, nil, "consumer", secret, lab.Settings{
		"mesh": lab.Settings{"listen": lab.FreeUDP(t)}, "cluster": lab.Settings{"join": []string{address}},
	})
	consumer.WaitDevice("board")
	wait.For(t, "a kept connection", func() error { return consumer.Client().Connect(t.Context(), "owner") })

	attachment, err := consumer.Client().Attach(t.Context(), client.AttachmentSpec{Device: "board", RFC2217: "127.0.0.1:0"})
	if err != nil {
		t.Fatal(err)
	}
	app, err := net.Dial("tcp", attachment.Where)
	if err != nil {
		t.Fatal(err)
	}
	defer app.Close()

	const willComPort = "\xff\xfb\x2c" // RFC 2217: IAC WILL COM-PORT-OPTION
	if _, err := io.WriteString(app, willComPort+"x"); err != nil {
		t.Fatal(err)
	}
	wait.For(t, "the client's byte, with DTR and RTS on", func() error {
		if !slices.ContainsFunc(board.History(), func(e lab.UARTEvent) bool { return e.Bytes == "x" && e.Modem == line.ModemOutputs }) {
			return fmt.Errorf("the board has seen %+v", board.History())
		}
		return nil
	})

	// hupcl applies only to an orderly close. Closing with unread data would reset the connection.
	err = errors.Join(app.SetDeadline(time.Now().Add(wait.Limit)), app.(*net.TCPConn).CloseWrite())
	if _, readErr := io.Copy(io.Discard, app); err != nil || readErr != nil {
		t.Fatal(errors.Join(err, readErr))
	}
	wait.For(t, "DTR and RTS to drop at the close", func() error {
		if seen := board.History(); seen[len(seen)-1].Modem != 0 {
			return fmt.Errorf("the board has seen %+v", seen)
		}
		return nil
	})

	router := lab.NewTTY(t)
	owner.MustRun("publish", router.Path, "--name", "switch")
	// Restart first: the event journal polls the devices and can miss a short-lived name, but always knows the
	// names from the previous run.
	owner.Stop()
	owner.Start()
	owner.WaitControl()
	owner.MustRun("publish", router.Path, "--name", "router")
	wait.For(t, "the owner's event on the consumer", func() error { return hasRenameEvent(t, consumer, "switch", "router") })
}
