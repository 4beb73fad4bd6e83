package manual

import (
	"io"
	"strings"
	"testing"
	"time"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/tests/internal/lab"
	"github.com/serialspan/serialspan/tests/internal/recipe"
	"github.com/serialspan/serialspan/tests/wait"
)

// playPrinter asks a 3D printer for its firmware. TestToolOctoPrint prints with the page's settings.
func playPrinter(t *testing.T, r *recipe.Recipe) {
	printer := lab.NewUART(t, 0, func(e lab.UARTEvent) []byte {
		if e.Line.Baud != 115200 || e.Bytes != "M115\n" {
			return nil
		}
		return []byte("FIRMWARE_NAME:Marlin 2.1.2\nok\n")
	})
	shed := r.NewHost("shed")
	shed.Plug("ttyUSB0", printer.Path, "1a86:7523", "USB Serial")
	shed.Launch(printer)
	server := r.NewHost("server").Launch()
	server.Install("sudo", "") // the test is root already

	r.Run("publish")
	server.WaitDevice("printer")
	r.Run("attach")
	r.Run("M115")
}

// playReceipt prints a receipt, and then a second one during an outage that outlasts the 15 s of other devices.
func playReceipt(t *testing.T, r *recipe.Recipe) {
	receipt := strings.Repeat("1 x coffee  3.50\n", 20)
	shed := r.NewHost("shed")
	printer := shed.PlugSerial("ttyUSB0", "A1B2C3D4")
	shed.Launch()
	server := r.NewHost("server").Launch()
	server.Save("receipt.txt", receipt)
	wantReceipt := func() {
		t.Helper()
		_ = printer.SetDeadline(time.Now().Add(wait.Limit))
		printed := make([]byte, len(receipt))
		if _, err := io.ReadFull(printer, printed); err != nil || string(printed) != receipt {
			t.Fatalf("the printer got %q (%v), want the receipt", printed, err)
		}
	}

	r.Run("publish")
	server.WaitDevice("till")
	r.Run("attach")
	printAgain := r.Steps
	r.Run("cp")
	wantReceipt()

	server.WaitAttachment("/dev/serialspan/till", client.AttachmentReady)
	restore := r.Network.Cut(t, shed.Namespace, lab.Drop)
	r.Steps = printAgain
	r.Run("cp")
	lab.Pass(t, 25*time.Second)
	restore()
	wantReceipt()
}
