package agent

import (
	"fmt"
	"io"
	"regexp"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/tests/internal/clusters"
	"github.com/serialspan/serialspan/tests/internal/lab"
	"github.com/serialspan/serialspan/tests/wait"
)

// TestHistory kills the consumer's agent while a device is sending, and then cuts the network for longer than the
// hold time. Both a running `history --follow` and a later `history` must show every line exactly once, along with
// what the program wrote.
func TestHistory(t *testing.T) {
	t.Parallel()
	furnace := lab.NewTTY(t)
	c := &clusters.ThreeHosts{Network: lab.NewNetwork(t, "edge", "consumer", "third"), Secret: lab.NewSecret(t), Rule: lab.Settings{"history": "1MB"}}
	c.Start(t, "furnace", furnace.Path)
	link := c.AttachPTY(t, "furnace")
	app := lab.OpenTTY(t, link)
	c.Consumer.WaitAttachment(link, client.AttachmentConnected)
	monitor := lab.Run(t, c.Edge.Host(), lab.Program(t), "monitor", "furnace", "--socket", c.Edge.Socket())
	wait.Until(t, "the monitor", func() bool { return strings.Contains(monitor.Output(), "line ") })
	if _, err := io.WriteString(app, "set 21 degrees\n"); err != nil {
		t.Fatal(err)
	}
	wait.Until(t, "root's monitor on the device's host to show the write", func() bool { return strings.Contains(monitor.Output(), "> set 21 degrees") })

	var talking sync.WaitGroup
	defer talking.Wait()
	over, lines := make(chan struct{}), 0
	quiet := sync.OnceFunc(func() { close(over) })
	defer quiet()
	talking.Go(func() {
		for {
			select {
			case <-over:
				return
			case <-time.After(50 * time.Millisecond):
			}
			if _, err := fmt.Fprintf(furnace, "line %d\n", lines); err != nil {
				t.Error(err)
				return
			}
			lines++
		}
	})

	follower := lab.Run(t, c.Consumer.Host(), lab.Program(t), "history", "furnace", "--follow", "--socket", c.Consumer.Socket())
	has := func(text string) func() error {
		return func() error {
			if !strings.Contains(follower.Output(), text) {
				return fmt.Errorf("%s is missing", text)
			}
			return nil
		}
	}
	wait.For(t, "the history", has("line 10"))

	c.Consumer.Kill()
	lab.Pass(t, 2*time.Second)
	c.Consumer.Start()
	c.Consumer.WaitControl()
	// The limit is shorter than QUIC's idle timeout, so that the recovery cannot rely on that timeout.
	wait.Within(t, "the history to go on after the crash", 20*time.Second, has(`line 60\n`))

	c.Network.CutOff(t, c.Consumer.Host(), lab.Drop, 20*time.Second)
	quiet()
	talking.Wait()
	wait.For(t, "the history to go on after the cut", has(fmt.Sprintf(`line %d\n`, lines-1)))
	// A session resumes without the registry, but a new one needs it. The cut may have interrupted its first sync.
	c.Consumer.WaitDevice("furnace")

	for name, text := range map[string]string{"followed": follower.Output(), "asked for in the end": c.Consumer.MustRun("history", "furnace")} {
		var have strings.Builder
		for _, record := range regexp.MustCompile(`(?m)^.{19} ([<>]) (.*)$`).FindAllStringSubmatch(text, -1) {
			if record[1] == "<" {
				have.WriteString(record[2])
			} else {
				t.Errorf("%s: the history shows the write %q, want it hidden", name, record[2])
			}
		}

		var want strings.Builder
		for i := range lines {
			fmt.Fprintf(&want, `line %d\n`, i)
		}
		if have.String() != want.String() || strings.Contains(text, "gap") {
			t.Errorf("the history that was %s is not complete:\n%s", name, text)
		}
	}
}
