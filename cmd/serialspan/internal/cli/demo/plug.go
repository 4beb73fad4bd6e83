package demo

import (
	"context"
	"fmt"
	"io"
	"net"

	"github.com/serialspan/serialspan/bridge/attach"
	"github.com/serialspan/serialspan/configs"
)

// device runs a simulated device on port, until ctx is done or I/O fails.
type device func(ctx context.Context, port io.ReadWriteCloser) error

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
