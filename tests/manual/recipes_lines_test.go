package manual

import (
	"io"
	"testing"
	"time"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/tests/internal/lab"
	"github.com/serialspan/serialspan/tests/internal/recipe"
	"github.com/serialspan/serialspan/tests/wait"
)

// playLinesOff lets two programs use a radio in turn. DTR and RTS may be on only before the first byte, when the
// agent opens the port.
func playLinesOff(t *testing.T, r *recipe.Recipe) {
	const link, command = "/dev/serialspan/radio", "FA;"
	radio := lab.NewUART(t, 0, func(e lab.UARTEvent) []byte { return []byte(e.Bytes) })
	shed := r.NewHost("shed")
	shed.PlugNumbered("ttyUSB0", radio.Path, recipe.FTDI, "CAT cable", "D4E5F6A7")
	shed.Launch(radio).Configure(r.Texts("yaml config")[0])
	server := r.NewHost("server").Launch()
	server.WaitDevice("radio")
	r.Run("attach")

	for range 2 {
		server.WaitAttachment(link, client.AttachmentReady)
		program := server.Open(link)
		server.WaitAttachment(link, client.AttachmentConnected)
		_ = program.SetDeadline(time.Now().Add(wait.Limit))
		if _, err := io.WriteString(program, command); err != nil {
			t.Fatal(err)
		}
		if _, err := io.ReadFull(program, make([]byte, len(command))); err != nil {
			t.Fatal(err)
		}
		_ = program.Close()
	}

	received := ""
	for _, e := range radio.History() {
		received += e.Bytes
		if received != "" && e.Modem != 0 {
			t.Errorf("%v is on after the bytes %q, want both lines off", e.Modem, received)
		}
	}
	if received != command+command {
		t.Errorf("the radio received %q, want %q twice", received, command)
	}
}
