package manual

import (
	"os"
	"regexp"
	"strings"
	"testing"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/tests/internal/lab"
	"github.com/serialspan/serialspan/tests/internal/manual"
	"github.com/serialspan/serialspan/tests/internal/observe"
	"github.com/serialspan/serialspan/tests/internal/recipe"
)

// TestRecipeWhyItStopped triggers each cause in the recipe's table, and checks that the events contain the quoted
// text.
func TestRecipeWhyItStopped(t *testing.T) {
	t.Parallel()
	lab.NeedTools(t, "nsenter")
	r := recipe.New(t, manual.RecipeSections(t)[stoppedRecipe])
	const link, zwave = "/dev/serialspan/shed-zwave", "0658:0200"
	shed, stick := r.NewHost("shed"), lab.NewUART(t, 0, func(lab.UARTEvent) []byte { return nil })
	shed.Plug("ttyACM0", stick.Path, zwave, "")
	shed.Launch()
	server := r.NewHost("server").Launch()
	server.WaitDevice("shed-zwave")
	server.MustRun("attach", "shed-zwave")

	use := func() *os.File {
		program := server.Open(link)
		server.WaitAttachment(link, client.AttachmentConnected)
		return program
	}
	var seen strings.Builder // a killed agent may not have stored its last events
	events := func() string {
		printed := server.MustRun("events", "shed-zwave", "--since", "12h")
		seen.WriteString(printed)
		return printed
	}

	use()
	shed.Must("rm /sys/class/tty/ttyACM0; umount --lazy /dev/ttyACM0; rm /dev/ttyACM0")
	stick.Unplug()
	r.Await("status")
	observe.AwaitPrinted(t, "the hang-up", events, "was hung up")
	shed.Plug("ttyACM0", lab.NewTTY(t).Path, zwave, "")
	// The fake stick causes no uevent, but the publish command makes the agent rescan its ports.
	shed.MustRun(strings.Fields(r.Quoted("`sudo serialspan (publish [^`]*--hold[^`]*)`")[0])...)
	r.Await("events")

	server.WaitDevice("shed-zwave")
	program := use()
	observe.AwaitPrinted(t, "the silence", func() string {
		_, _ = program.Write([]byte{0x01, 0x03, 0x00, 0x15, 0xe9}) // a version request that gets no response
		return events()
	}, "is silent")

	port, err := shed.Client().OpenPort(t.Context(), "shed-zwave", client.PortOptions{Take: client.TakeForce})
	if err != nil {
		t.Fatal(err)
	}
	observe.AwaitPrinted(t, "the takeover", events, "took the device from")
	_ = port.Close()

	shed.Kill()
	observe.AwaitPrinted(t, "the loss of the host", func() string { return server.MustRun("events") }, "stopped responding")
	shed.Start()
	shed.WaitControl()
	observe.AwaitPrinted(t, "the crash", events, "crashed")

	rows := regexp.MustCompile("(?m)^\\| `(.*?)` \\|").FindAllStringSubmatch(r.Prose, -1)
	if len(rows) == 0 {
		t.Error("the recipe has no table of causes")
	}
	for _, row := range rows {
		if !strings.Contains(seen.String(), row[1]) {
			t.Errorf("no event contains %q", row[1])
		}
	}
	t.Log(events())
}
