package bench

import (
	"bytes"
	"fmt"
	"io"
	"net"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/tests/internal/lab"
	"github.com/serialspan/serialspan/tests/wait"
)

const (
	readersAddress = "127.0.0.1:2001"
	// The meter sends readersBytes in total, as one chunk of readersPiece bytes per sendInterval.
	readersBytes = 1 << 20
	readersPiece = 10 * lineRate * int(sendInterval/time.Millisecond) / 1000
)

// BenchmarkReaders measures the consumer's memory while many clients share one TCP port.
func BenchmarkReaders(b *testing.B) {
	lab.NeedRoot(b)
	tb, s := interruptible(b), newSamples(b)
	n, meter, secret := lab.NewNetwork(tb, "edge", "consumer"), lab.NewTTY(tb), lab.NewSecret(tb)
	lab.StartAgent(tb, n.Host("edge"), "edge", secret, quietly(lab.Settings{"devices": lab.Device("meter", meter.Path)}))
	consumer := lab.StartAgent(tb, n.Host("consumer"), "consumer", secret, quietly(lab.Settings{"cluster": joining(n.Host("edge"))}))
	consumer.WaitDevice("meter")
	consumer.MustRun("attach", "meter", "--tcp", readersAddress, "--busy", "share", "--read-only")

	for round := range *roundsFlag {
		for i := range 2 {
			stopped := (i + round) % 2
			progress("readers, round %d of %d, %d stopped", round+1, *roundsFlag, stopped)
			s.add([]string{"ten", "ten-and-a-stopped-one"}[stopped], "anon_peak", round, readMeter(tb, consumer, meter, stopped), "B")
		}
	}

	finish(b, s, func(w io.Writer) {
		fmt.Fprintln(w, "ten readers of one port, bytes exact; the consumer's memory, medians of the rounds")
		listTable(w, s)
		ratio, _ := s.ratio("ten-and-a-stopped-one", "ten", "anon_peak")
		fmt.Fprintf(w, "with the stopped one: %.2f ×\n", ratio)
	})
}

// readMeter connects ten clients that read the meter, plus the given number of stopped clients that never read. It
// returns the consumer's peak RssAnon during the transfer.
func readMeter(tb testing.TB, consumer *lab.Agent, meter *lab.TTY, stopped int) (peak float64) {
	tb.Helper()
	agent := consumer.Client()
	status := func() client.Attachment {
		all, err := agent.Attachments(tb.Context())
		if err != nil {
			tb.Fatal(err)
		}
		return all[0]
	}

	consumer.WaitAttachment(readersAddress, client.AttachmentReady)
	before, data := status(), payload(readersBytes)
	var reading sync.WaitGroup
	for i := range 10 + stopped {
		var conn net.Conn
		if err := consumer.Host().Do(func() (err error) {
			conn, err = net.Dial("tcp", readersAddress)
			return err
		}); err != nil {
			tb.Fatal(err)
		}
		defer conn.Close()
		consumer.WaitAttachment(readersAddress, client.AttachmentConnected)

		if i >= 10 {
			continue
		}
		reading.Go(func() {
			have := make([]byte, len(data))
			_ = conn.SetDeadline(time.Now().Add(wait.Limit))
			if n, err := io.ReadFull(conn, have); err != nil || !bytes.Equal(have, data) {
				tb.Errorf("reader %d: read %d bytes with error %v, want exactly the %d bytes that the meter sent", i, n, err, len(data))
			}
		})
	}

	tick := time.NewTicker(sendInterval)
	defer tick.Stop()
	for status().Clients < 10+stopped {
		<-tick.C
	}

	for piece := range slices.Chunk(data, readersPiece) {
		<-tick.C
		if _, err := meter.Write(piece); err != nil {
			tb.Error(err)
			break
		}
		now, _ := rssAnon(tb, []int{consumer.PID})
		peak = max(peak, now)
	}

	reading.Wait()
	if after := status(); after.ClientsDropped-before.ClientsDropped != stopped || after.Received-before.Received != readersBytes {
		tb.Errorf("the attachment went from %+v to %+v, want %d more clients dropped and %d more bytes received", before, after, stopped, readersBytes)
	}
	return peak
}
