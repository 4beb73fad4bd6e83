package client_test

import (
	"bufio"
	"bytes"
	"context"
	"errors"
	"fmt"
	"log"
	"time"

	"go.bug.st/serial"

	"github.com/serialspan/serialspan/bridge/client"
)

// This example opens a device on any host in the cluster, sends it a command and prints the one-line response. The
// port implements serial.Port from go.bug.st/serial, so it works with existing code for local serial ports.
func ExampleClient_OpenPort() {
	// The context applies only to opening the port.
	ctx, cancel := context.WithTimeout(context.Background(), 10*time.Second)
	defer cancel()

	// An empty Config connects to the agent on this host.
	opened, err := client.New(client.Config{}).OpenPort(ctx, "shed-generator", client.PortOptions{
		Mode: &serial.Mode{BaudRate: 9600, DataBits: 7, Parity: serial.EvenParity},
		Take: client.TakePolite, // never take the device from another program
		Event: func(e client.PortEvent) {
			if e.Kind == client.PortGap {
				log.Printf("data was lost after %d bytes had been received", e.Offset)
			}
		},
	})
	switch {
	case errors.Is(err, client.ErrNoAgent):
		log.Fatal("the agent is not running; start it with `serialspan agent`")
	case errors.Is(err, client.Busy):
		log.Fatal("another program is using the device")
	case err != nil:
		log.Fatal(err)
	}
	var port serial.Port = opened
	defer port.Close()

	if err := port.SetReadTimeout(5 * time.Second); err != nil {
		log.Fatal(err)
	}
	if _, err := port.Write([]byte("version?\n")); err != nil {
		log.Fatal(err)
	}
	if err := port.Drain(); err != nil { // wait until the command has been sent to the device
		log.Fatal(err)
	}

	// Read returns 0 bytes and no error on a timeout. Don't use bufio here: it retries an empty read 100 times
	// before it gives up.
	var answer []byte
	buf := make([]byte, 256)
	for !bytes.Contains(answer, []byte("\n")) {
		n, err := port.Read(buf)
		if err != nil {
			log.Fatal(err)
		}
		if n == 0 {
			log.Fatal("the device did not respond")
		}
		answer = append(answer, buf[:n]...)
	}

	fmt.Printf("%s", answer)
}

// This example makes a remote device available as a local PTY. Members of the dialout group can then open
// /run/serialspan/zwave like an ordinary serial port, with any program.
func ExampleClient_Attach() {
	agent := client.New(client.Config{})

	// Attach succeeds even if the device is not available yet.
	attachment, err := agent.Attach(context.Background(), client.AttachmentSpec{
		Device: "garage-zwave", PTY: client.File{Link: "/run/serialspan/zwave", Mode: 0o660, Group: "dialout"},
	})
	if err != nil {
		log.Fatal(err)
	}

	fmt.Println(attachment.Where, attachment.State)
}

// This example opens a meter for each poll, so that other programs can use it in between. With Eager, a poll takes one
// round trip.
func ExampleClient_Dial_eager() {
	agent := client.New(client.Config{})
	poll := func() (string, error) {
		conn, err := agent.Dial(context.Background(), "shed-meter", client.PortOptions{Eager: true, Take: client.TakePolite})
		if err != nil {
			return "", err
		}
		defer conn.Close()

		_ = conn.SetDeadline(time.Now().Add(3 * time.Second))
		if _, err := fmt.Fprint(conn, "POWER?\n"); err != nil {
			return "", err
		}
		return bufio.NewReader(conn).ReadString('\n') // fails if the device's host has refused the open
	}

	for range time.Tick(time.Minute) {
		fmt.Println(poll())
	}
}
