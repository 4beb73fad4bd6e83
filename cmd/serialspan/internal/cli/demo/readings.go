package demo

import (
	"context"
	"fmt"
	"net"

	"github.com/serialspan/serialspan/bridge/client"
)

// showMeter starts the reader, and with Outage runs the network faults. After showMeter has returned, the
// reader continues until ctx is done, so that the web UI shows a device in use.
//
// If the reader fails during the faults, showMeter returns its error. A later failure only causes a note,
// because the user may have taken the meter's TCP port for a different program.
func (d *demo) showMeter(ctx context.Context) error {
	reading, err := d.startReader(ctx)
	if err != nil {
		return err
	}
	fmt.Fprint(d.Out, "\nA program on \"consumer\" is reading a simulated meter on \"edge\".\n")
	if d.Outage {
		if err := d.showOutages(reading); err != nil {
			return err
		}
	}
	d.group.Go(func() error {
		<-reading.Done()
		if ctx.Err() == nil {
			d.Note("the program on \"consumer\" has stopped: %v; restart the demo to run it again", context.Cause(reading))
		}
		return nil
	})
	return nil
}

// startReader connects the reader to the meter's TCP port, and runs it until ctx is done. The returned
// context also ends if the reader fails. Its cause is then the reader's error.
func (d *demo) startReader(ctx context.Context) (context.Context, error) {
	port, err := new(net.Dialer).DialContext(ctx, "tcp", d.attachmentAddress(demoMeter, client.KindTCP))
	if err != nil {
		return nil, err
	}
	reading, fail := context.WithCancelCause(ctx)
	d.group.Go(func() error {
		defer port.Close()
		stop := context.AfterFunc(ctx, func() { port.Close() }) // unblocks the read
		defer stop()
		fail(d.reader.read(port))
		return nil
	})
	return reading, nil
}

// printTotals prints the reader's counts for the whole demo. It prints nothing with Once, or if no reading
// has arrived.
func (d *demo) printTotals() {
	total := d.reader.total()
	if d.Once || total.received == 0 {
		return
	}
	fmt.Fprintf(d.Out, "\nIn total: %d readings received, %d lost, %d duplicated\n", total.received, total.lost, total.duplicated)
}
