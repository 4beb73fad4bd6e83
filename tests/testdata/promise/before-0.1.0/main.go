// Command before-0.1.0 lists and opens devices with package client as it was before 0.1.0. The test
// builds it against that revision too, so it must not use any later name.
package main

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"time"

	"go.bug.st/serial"

	"github.com/serialspan/serialspan/bridge/client"
)

// Names that the program does not need at run time.
var (
	_                    = []string{client.Upgrade, client.UpgradeMonitor, client.UpgradePort, client.ConsoleHeader}
	_                    = []client.NodeState{client.NodeAlive, client.NodeKnown, client.NodeSuspect, client.NodeLeft, client.NodeDead, client.NodeRemoved}
	_                    = client.PTYSpec{Link: "/run/serialspan/zwave", Mode: 0o660, Group: "dialout"}
	_ []client.LeftAlone = client.DevicesAnswer{}.LeftAlone
)

func main() {
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	agent := client.New(client.Config{Socket: os.Args[1]})
	for _, step := range os.Args[2:] {
		fmt.Printf("%s: ", step)
		if err := run(ctx, agent, step); err != nil {
			fmt.Println(err)
		}
	}
}

func run(ctx context.Context, agent *client.Client, step string) error {
	switch step {
	case "status":
		status, err := agent.Status(ctx)
		if err != nil {
			return err
		}
		fmt.Println(status.Node, "publishes", status.Devices)
	case "list":
		devices, err := agent.Devices(ctx)
		for _, d := range devices {
			var state client.DeviceState = d.State
			var hardware client.Hardware = d.Hardware
			fmt.Printf("%s@%s %s %s %s %v\n", d.Name, d.Node, state, d.Line, hardware.Path, state == client.DeviceAvailable)
		}
		return err
	case "missing":
		_, err := agent.OpenRaw(ctx, "nothing", client.TakePolite)
		failure, ok := err.(*client.Error)
		fmt.Println(errors.Is(err, client.NotFound), ok && failure.Code == client.NotFound)
	case "raw":
		device, err := agent.OpenRaw(ctx, "stick", client.TakeNormal)
		if err != nil {
			return err
		}
		return ask(device)
	case "port":
		port, err := agent.OpenPort(ctx, "stick", client.PortOptions{Mode: &serial.Mode{BaudRate: 9600}, Take: client.TakeNormal})
		if err != nil {
			return err
		}
		return ask(port)
	case "monitor":
		monitor, err := agent.OpenMonitor(ctx, "stick")
		if err != nil {
			return err
		}
		fmt.Println("open")
		return monitor.Close()
	case "attach":
		attachment, err := agent.Attach(ctx, client.AttachRequest{Device: "stick", TCP: "127.0.0.1:0", Ephemeral: true})
		if err != nil {
			return err
		}
		fmt.Println(attachment.Kind)
	}
	return nil
}

// ask sends a line, prints the answer and closes the device.
func ask(device io.ReadWriteCloser) error {
	defer device.Close()
	if _, err := io.WriteString(device, "hello\n"); err != nil {
		return err
	}
	answer, err := bufio.NewReader(device).ReadString('\n')
	fmt.Print(answer)
	return err
}
