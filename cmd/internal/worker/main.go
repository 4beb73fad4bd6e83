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

func main() {
	kind := flag.String("kind", "meter", "the kind of device to read")
	flag.Parse()
	ctx, agent := context.Background(), client.New(client.Config{})

	// Each round finds new devices and retries those that failed. Listing causes no network traffic.
	var reading sync.Map
	for ; ; time.Sleep(2 * time.Second) {
		devices, err := agent.Devices(ctx)
		if err != nil {
			log.Print(err)
		}
		for _, d := range devices {
			if d.Kind != *kind || d.State == client.DeviceAway {
				continue
			}
			name := d.Name + "@" + d.NodeID.String() // two sites may use the same names
			if _, hasReader := reading.LoadOrStore(name, true); hasReader {
				continue
			}
			go func() {
				defer reading.Delete(name)
				log.Printf("%s: %v", d.Name, read(ctx, agent, name, d.Name))
			}()
		}
	}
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
