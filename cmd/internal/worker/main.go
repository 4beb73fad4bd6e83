// Command worker is an example to copy. It prints the lines that every device of one kind sends,
// while sites come and go. It needs an agent on the same host, and survives that agent's restart.
package main

import (
	"bufio"
	"bytes"
	"context"
	"errors"
	"flag"
	"fmt"
	"log"
	"sync"
	"time"

	"github.com/serialspan/serialspan/bridge/client"
)

const retryPause = 2 * time.Second

func main() {
	kind := flag.String("kind", "meter", "the kind of device to read")
	flag.Parse()
	ctx := context.Background()
	w := &worker{agent: client.New(client.Config{}), kind: *kind, hasReader: map[string]bool{}}

	// A watch ends when the agent stops. Open ports resume by themselves.
	for {
		err := w.agent.WatchDevices(ctx, func(devices []client.Device) error {
			w.update(ctx, devices)
			return nil
		})
		log.Print(err)
		time.Sleep(retryPause)
	}
}

// worker runs one reader for each available device of its kind.
type worker struct {
	agent *client.Client
	kind  string

	mu          sync.Mutex
	isAvailable map[string]bool
	hasReader   map[string]bool
}

// update starts the missing readers. It stops none, because a session survives a short absence of its device.
func (w *worker) update(ctx context.Context, devices []client.Device) {
	w.mu.Lock()
	defer w.mu.Unlock()

	w.isAvailable = map[string]bool{}
	for _, d := range devices {
		if d.Kind != w.kind || d.State == client.DeviceAway {
			continue
		}
		name := d.Name + "@" + d.NodeID.String() // two sites may use the same names
		w.isAvailable[name] = true
		if w.hasReader[name] {
			continue
		}

		w.hasReader[name] = true
		go func() {
			for w.keepReader(name) {
				log.Printf("%s: %v", d.Name, read(ctx, w.agent, name, d.Name))
				time.Sleep(retryPause)
			}
		}()
	}
}

// keepReader reports whether a device is still available. If it is not, its reader must exit.
func (w *worker) keepReader(name string) bool {
	w.mu.Lock()
	defer w.mu.Unlock()

	if !w.isAvailable[name] {
		delete(w.hasReader, name)
	}
	return w.isAvailable[name]
}

// read prints a device's lines until its session ends. A short outage only delays them.
func read(ctx context.Context, agent *client.Client, name, label string) error {
	// A read-only port never takes the device from another program.
	port, err := agent.OpenPort(ctx, name, client.PortOptions{ReadOnly: true})
	if err != nil {
		return err
	}
	defer port.Close()

	lines := bufio.NewReader(port)
	for isFirst := true; ; isFirst = false {
		line, err := lines.ReadSlice('\n')
		switch {
		case err != nil:
			return err
		case port.Losses() != client.Losses{}: // this line may contain a gap
			return errors.New("bytes were lost; opening the device again")
		case !isFirst: // the first line may lack its beginning
			fmt.Printf("%s: %q\n", label, bytes.TrimSpace(line))
		}
	}
}
