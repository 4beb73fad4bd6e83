package network

import (
	"io"
	"testing"
	"time"

	"github.com/serialspan/serialspan/tests/internal/lab"
	"github.com/serialspan/serialspan/tests/wait"
)

// TestNATForgets makes a router drop all its NAT mappings between two keepalives (25 s apart), as in a reboot. A
// host outside must still be able to open a device behind it. The next outgoing packet creates a new mapping:
// gossip probes a member every 5 s, and a path is suspected after 10 s without a response.
func TestNATForgets(t *testing.T) {
	t.Parallel()
	natForgets(t, wait.Limit)
}

// TestNATForgetsInTime is TestNATForgets with a time limit for the first echo.
func TestNATForgetsInTime(t *testing.T) { natForgets(t, 20*time.Second) }

// natForgets runs the scenario for both NAT types in parallel. Each first echo must arrive within limit.
func natForgets(t *testing.T, limit time.Duration) {
	for name, nat := range map[string]lab.NAT{"cone": lab.Cone, "symmetric": lab.Symmetric} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s := newSites(t, nat)
			near := lab.NewTTY(t)
			go echo(near)
			s.publish(t, "near-stick", near)
			firstEcho(t, s.consumer, "far-stick") // connect the hosts before a router first drops its NAT mappings

			for range 2 {
				for _, c := range []struct {
					from   *lab.Agent
					to     string // the site whose router drops its mappings
					device string
				}{{s.consumer, "edge", "far-stick"}, {s.edge, "consumer", "near-stick"}} {
					// Without a pause, the last packets of the previous session would restore the mappings at once.
					lab.Pass(t, 2*time.Second)
					s.hosts[c.to].FlushNAT(t)
					first := firstEcho(t, c.from, c.device)

					t.Logf("the router of %s lost its mappings: first echo of %s after %v, %s",
						c.to, c.device, first.Round(time.Millisecond), s.path(t))
					if first > limit {
						t.Errorf("the first echo from %s took %v, want at most %v", c.device, first, limit)
					}
				}
			}
		})
	}
}

// firstEcho opens a device, exchanges one line, and closes the device. It returns the time until the echo.
func firstEcho(t *testing.T, from *lab.Agent, device string) time.Duration {
	t.Helper()
	start := time.Now()
	stream := openRaw(t, from, device)
	defer closeIfHung(stream).Stop()
	one(t, stream)
	took := time.Since(start)

	if err := stream.Close(); err != nil {
		t.Error(err)
	}
	return took
}

// publish restarts the consumer with a device of its own.
func (s *sites) publish(t *testing.T, name string, device *lab.TTY) {
	t.Helper()
	s.consumer.Stop()
	s.consumer = lab.StartAgent(t, s.hosts["consumer"], "consumer", s.secret, lab.Settings{
		"cluster": s.join, "devices": lab.Device(name, device.Path),
	})
	s.consumer.WaitDevice("far-stick")
	s.edge.WaitDevice(name)
}

// closeIfHung closes the stream after wait.Limit, which fails a read that hangs. The caller stops the timer.
func closeIfHung(stream io.Closer) *time.Timer {
	return time.AfterFunc(wait.Limit, func() { _ = stream.Close() })
}

// one sends a line and waits for it to come back.
func one(t *testing.T, stream io.ReadWriter) {
	t.Helper()
	const line = "one line"
	if _, err := io.WriteString(stream, line); err != nil {
		t.Fatal(err)
	}
	back := make([]byte, len(line))
	if _, err := io.ReadFull(stream, back); err != nil || string(back) != line {
		t.Fatalf("echo = %q, %v; want %q", back, err, line)
	}
}

// TestNarrowLinks transfers data over links whose MTU is too small for a relayed packet: 1280 bytes, as with
// KubeSpan, and an uplink of 1420. The packets are fragmented on the host and along the path.
func TestNarrowLinks(t *testing.T) {
	t.Parallel()
	narrowLinks(t, wait.Limit)
}

// TestNarrowLinksInTime is TestNarrowLinks with a time limit for the transfer.
func TestNarrowLinksInTime(t *testing.T) { narrowLinks(t, 20*time.Second) }

// narrowLinks runs the transfer over a direct and a relayed path. Each must finish within limit.
func narrowLinks(t *testing.T, limit time.Duration) {
	for name, nat := range map[string]lab.NAT{"direct": lab.Cone, "relayed": lab.Symmetric} {
		t.Run(name, func(t *testing.T) {
			s := newSites(t, nat)
			s.net.Narrow(t, "edge", 0, 1420)
			s.net.Narrow(t, "consumer", 1280, 0)
			stream := s.open(t)
			defer closeIfHung(stream).Stop()
			one(t, stream)

			start := time.Now()
			const size = 512 << 10
			sent := make(chan error, 1)
			block := make([]byte, size)
			for i := range block {
				block[i] = byte(i * 7)
			}
			go func() {
				_, err := stream.Write(block)
				sent <- err
			}()

			back := make([]byte, size)
			if _, err := io.ReadFull(stream, back); err != nil {
				t.Fatal(err)
			}
			if err := <-sent; err != nil {
				t.Fatal(err)
			}
			if string(back) != string(block) {
				t.Error("the echoed data differs from the data sent")
			}

			took := time.Since(start)
			t.Logf("%d KiB there and back in %v, %s", size>>10, took.Round(time.Millisecond), s.path(t))
			if took > limit {
				t.Errorf("the transfer took %v, want at most %v", took, limit)
			}
		})
	}
}

// TestRebootBehindNAT kills an agent behind NAT three times, and restarts it on the same UDP port with an ever
// earlier clock. Its device must be usable again within 5 s.
func TestRebootBehindNAT(t *testing.T) {
	for name, nat := range map[string]lab.NAT{"cone": lab.Cone, "symmetric": lab.Symmetric} {
		t.Run(name, func(t *testing.T) {
			device := lab.NewTTY(t)
			go echo(device)
			network := lab.NewNetwork(t, "cloud")
			edgeHost, consumerHost := network.AddSite(t, "edge", nat), network.AddSite(t, "consumer", nat)
			secret := lab.NewSecret(t)
			lab.StartAgent(t, network.Host("cloud"), "cloud", secret, nil)
			join := lab.Settings{"join": []string{network.Host("cloud").Addr.String()}}
			consumer := lab.StartAgent(t, consumerHost, "consumer", secret, lab.Settings{"cluster": join})
			edge := startClocked(t, edgeHost, "edge", secret, -year, lab.Settings{
				"cluster": join, "mesh": lab.Settings{"listen": ":51821", "lan": false}, "devices": lab.Device("far-stick", device.Path),
			})
			consumer.WaitDevice("far-stick")
			stream := openRaw(t, consumer, "far-stick")
			one(t, stream)

			for i := range 3 {
				if err := stream.Close(); err != nil {
					t.Error(err)
				}
				edge.kill(t)
				start := time.Now()
				edge.start(t, time.Duration(-10-i)*year)

				// Open right away, while the consumer may still be connected to the killed agent.
				stream = openRaw(t, consumer, "far-stick")
				one(t, stream)
				took := time.Since(start)
				t.Logf("clock %d years back: echo %v after the start", 10+i, took.Round(time.Millisecond))
				if took > 5*time.Second {
					t.Errorf("the first echo came %v after the restart, want at most 5s", took)
				}
				edge.ready(t)
			}
		})
	}
}
