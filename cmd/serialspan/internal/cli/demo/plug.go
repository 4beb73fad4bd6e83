package demo

import (
	"context"
	"fmt"
	"net"

	"github.com/serialspan/serialspan/bridge/attach"
	"github.com/serialspan/serialspan/configs"
)

// plug runs the simulated stick until ctx is done, and returns the rule that publishes it. On a
// system without PTYs, the stick is a TCP gateway on loopback.
func (d *demo) plug(ctx context.Context) (configs.Rule, error) {
	rule := configs.Rule{Name: demoDevice, Busy: "kick", Hold: configs.DefaultHold}
	if !attach.HasPTYs {
		listener, err := net.Listen("tcp", "127.0.0.1:0")
		if err != nil {
			return rule, err
		}
		rule.Connect = fmt.Sprint("tcp://", listener.Addr())
		d.stick.Go(func() error { return serveGateway(ctx, listener) })
		return rule, nil
	}
	master, slave, err := d.OpenStick()
	if err != nil {
		return rule, err
	}
	rule.Match.Path, rule.Line = slave, "115200n81"
	d.stick.Go(func() error {
		defer master.Close()
		return ServeStick(ctx, master)
	})
	return rule, nil
}

// serveGateway serves the stick to one connection at a time, until ctx is done.
func serveGateway(ctx context.Context, listener net.Listener) error {
	context.AfterFunc(ctx, func() { listener.Close() })
	for {
		conn, err := listener.Accept()
		if err != nil {
			if ctx.Err() != nil {
				return nil
			}
			return fmt.Errorf("serve simulated stick: %w", err)
		}
		_ = ServeStick(ctx, conn) // the agent reconnects if the connection breaks
		conn.Close()
	}
}
