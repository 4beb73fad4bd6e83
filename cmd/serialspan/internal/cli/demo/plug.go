package demo

import (
	"context"
	"fmt"
	"io"
	"net"

	"github.com/serialspan/serialspan/bridge/attach"
	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/cmd/serialspan/internal/chans"
	"github.com/serialspan/serialspan/configs"
)

// device runs a simulated device on port, until ctx is done or I/O fails.
type device func(ctx context.Context, port io.ReadWriteCloser) error

// plugAll starts the simulated devices, which run until ctx is done, and returns the rules that publish them.
func (d *demo) plugAll(ctx context.Context) ([]configs.Rule, error) {
	serveStick := func(ctx context.Context, port io.ReadWriteCloser) error { return ServeStick(ctx, port) }
	stickRule, err := d.plug(ctx, configs.Rule{Name: demoDevice, Busy: "kick"}, serveStick)
	if err != nil {
		return nil, fmt.Errorf("create simulated stick: %w", err)
	}

	meterRule, err := d.plug(ctx, configs.Rule{Name: demoMeter, Busy: "share", History: 16 << 10}, d.meter.serve)
	if err != nil {
		return nil, fmt.Errorf("create simulated meter: %w", err)
	}

	// The history lets a terminal start with the prompt.
	serveOnceOpened := func(ctx context.Context, port io.ReadWriteCloser) error {
		chans.Wait(ctx, d.consoleOpened)
		return serveConsole(ctx, port)
	}
	consoleRule, err := d.plug(ctx, configs.Rule{Name: demoConsole, Busy: "kick", History: 64 << 10}, serveOnceOpened)
	if err != nil {
		return nil, fmt.Errorf("create simulated console: %w", err)
	}
	return []configs.Rule{stickRule, meterRule, consoleRule}, nil
}

// bootConsole lets the console print its first prompt. The edge must have opened the port by then, because opening
// discards earlier input. Opening a monitor waits for that.
func (d *demo) bootConsole(ctx context.Context) error {
	monitor, err := client.New(client.Config{Socket: d.controlSocket("edge")}).OpenMonitor(ctx, demoConsole)
	if err != nil {
		return fmt.Errorf("open simulated console: %w", err)
	}
	close(d.consoleOpened)
	return monitor.Close()
}

// plug runs a simulated device until ctx is done, and returns rule with the settings that publish the
// device. On a system without PTYs, the device is a TCP gateway on loopback.
func (d *demo) plug(ctx context.Context, rule configs.Rule, serve device) (configs.Rule, error) {
	rule.Hold = configs.DefaultHold
	if !attach.HasPTYs {
		listener, err := net.Listen("tcp", "127.0.0.1:0")
		if err != nil {
			return rule, err
		}
		rule.Connect = fmt.Sprint("tcp://", listener.Addr())
		d.devices.Go(func() error { return serveGateway(ctx, listener, serve) })
		return rule, nil
	}

	master, slave, err := d.OpenStick()
	if err != nil {
		return rule, err
	}
	rule.Match.Path = slave
	rule.Line = "115200n81"
	d.devices.Go(func() error {
		defer master.Close()
		return serve(ctx, master)
	})
	return rule, nil
}

// serveGateway serves a device to one connection at a time, until ctx is done.
func serveGateway(ctx context.Context, listener net.Listener, serve device) error {
	context.AfterFunc(ctx, func() { listener.Close() })
	for {
		conn, err := listener.Accept()
		if err != nil {
			if ctx.Err() != nil {
				return nil
			}
			return fmt.Errorf("serve simulated device: %w", err)
		}
		_ = serve(ctx, conn) // the agent reconnects if the connection breaks
		conn.Close()
	}
}
