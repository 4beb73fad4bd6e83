package client_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"log"
	"time"

	"go.bug.st/serial"

	"github.com/serialspan/serialspan/bridge/client"
)

// A program that uses go.bug.st/serial opens a device of another machine as a serial.Port. An empty
// Config means the agent of this machine.
func ExampleClient_OpenPort() {
	ctx, cancel := context.WithTimeout(context.Background(), 10*time.Second)
	defer cancel()
	opened, err := client.New(client.Config{}).OpenPort(ctx, "shed-generator", client.PortOptions{
		Mode: &serial.Mode{BaudRate: 9600, DataBits: 7, Parity: serial.EvenParity},
		Take: client.TakePolite,
		Event: func(e client.PortEvent) {
			if e.Kind == client.PortGap {
				log.Printf("%d bytes were lost after byte %d", e.Lost, e.Offset)
			}
		},
	})
	switch {
	case errors.Is(err, client.ErrNoAgent):
		log.Fatal("start it with `serialspan agent`")
	case errors.Is(err, client.Busy):
		log.Fatal("somebody else has the device")
	case err != nil:
		log.Fatal(err) // it says what to do
	}
	var port serial.Port = opened // use it as any other port
	defer port.Close()

	if err := port.SetReadTimeout(5 * time.Second); err != nil {
		log.Fatal(err)
	}
	if _, err := port.Write([]byte("version?\n")); err != nil {
		log.Fatal(err)
	}
	if err := port.Drain(); err != nil { // wait until the device has it
		log.Fatal(err)
	}
	// Read returns 0 bytes on a timeout. Avoid bufio here: it would retry 100 times.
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

// A program makes a PTY for another program that does not know SerialSpan. That one opens the link as
// it would open a tty.
func ExampleClient_Attach() {
	agent := client.New(client.Config{})
	attachment, err := agent.Attach(context.Background(), client.AttachmentSpec{
		Device: "garage-zwave", PTY: client.File{Link: "/run/serialspan/zwave", Mode: 0o660, Group: "dialout"},
	})
	if err != nil {
		log.Fatal(err) // it says what to do
	}
	fmt.Println(attachment.Where, attachment.State)
}
