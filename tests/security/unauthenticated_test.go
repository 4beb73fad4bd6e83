package security

import (
	"context"
	"crypto/sha256"
	"fmt"
	"maps"
	"math/rand/v2"
	"net"
	"net/netip"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/serialspan/serialspan/mesh/identity"
	"github.com/serialspan/serialspan/tests/internal/lab"
	"github.com/serialspan/serialspan/tests/seeds"
	"github.com/serialspan/serialspan/tests/wait"
)

const (
	joinFirstLen = 1200 // size of the first join message, in bytes
	junkPackets  = 10_000
)

// discardCounters matches the names of the counters for discarded datagrams.
var discardCounters = regexp.MustCompile(`junk|stray|limited|dropped|refused`)

// TestWrongSecret lets an agent try to join with a different cluster's secret. The target must count the attempt,
// but send nothing and leave its state unchanged. The joining agent must tell its user what to check.
func TestWrongSecret(t *testing.T) {
	t.Parallel()
	network := lab.NewNetwork(t, "edge", "stranger", "decoy")
	edgeHost, decoyHost := network.Host("edge"), network.Host("decoy")
	device := lab.NewTTY(t)
	edge := lab.StartAgent(t, edgeHost, "edge", lab.NewSecret(t), lab.Settings{"devices": lab.Device("garage-stick", device.Path)})
	edge.WaitDevice("garage-stick") // the agent stores the name before it lists the device
	waitNameRecords(t, edge)
	decoy := listenUDP(t, decoyHost, lab.MeshPort)
	sentBefore, stateBefore := datagramsSent(t, edgeHost), stateFiles(t, edge)

	stranger := lab.StartAgent(t, network.Host("stranger"), "stranger", lab.NewSecret(t), lab.Settings{
		"cluster": lab.Settings{"join": []string{edgeHost.Addr.String(), decoyHost.Addr.String()}},
	})
	// The decoy is a second join address, used to capture a join message.
	first := make([]byte, 2048)
	_ = decoy.SetReadDeadline(time.Now().Add(wait.Limit))
	n, _, err := decoy.ReadFromUDPAddrPort(first)
	if err != nil {
		t.Fatalf("first join message: %v", err)
	}
	first = first[:n]
	if len(first) != joinFirstLen {
		t.Errorf("first join message has %d bytes, want %d", len(first), joinFirstLen)
	}

	told := fmt.Sprintf("no response from %s: unreachable, or it has a different secret (compare `serialspan secret id`)", netip.AddrPortFrom(edgeHost.Addr, lab.MeshPort))
	wait.For(t, "the stranger to say so", func() error {
		out, err := stranger.Run("status")
		if err == nil && !strings.Contains(out, told) {
			err = fmt.Errorf("status has no %q:\n%s", told, out)
		}
		if err == nil && !strings.Contains(stranger.Log(), told) {
			err = fmt.Errorf("its log has no %q", told)
		}
		return err
	})
	waitDiscarded(t, edge, 1)

	// Replay the captured message from a different address.
	before := discardedBy(t, edge)
	sendUDP(t, decoy, edgeHost, first)
	waitDiscarded(t, edge, before+1)

	wantSilence(t, edge, decoy, sentBefore)
	nodes, err := edge.Client().Nodes(t.Context())
	if err != nil || len(nodes) != 1 {
		t.Errorf("the edge sees %d nodes (%v), want itself only", len(nodes), err)
	}
	if after := stateFiles(t, edge); !maps.Equal(stateBefore, after) {
		t.Errorf("the state has changed from\n%v\nto\n%v", stateBefore, after)
	}
}

// waitNameRecords waits until the agent has stored a new name's record, which it does in the background.
func waitNameRecords(t *testing.T, agent *lab.Agent) {
	t.Helper()
	dir := filepath.Join(agent.Dir, "state")
	wait.Until(t, "name-records.json and its copy, without a temporary file", func() bool {
		stored, _ := filepath.Glob(filepath.Join(dir, "name-records.json*")) // the patterns are valid
		temporary, _ := filepath.Glob(filepath.Join(dir, ".name-records.json*"))
		return len(stored) == 2 && len(temporary) == 0
	})
}

// TestJunk sends random datagrams of many types and sizes. The agent must count them, never respond, and keep its
// memory bounded.
func TestJunk(t *testing.T) {
	t.Parallel()
	network := lab.NewNetwork(t, "edge", "stranger", "consumer")
	edgeHost := network.Host("edge")
	device, secret := lab.NewTTY(t), lab.NewSecret(t)
	edge := lab.StartAgent(t, edgeHost, "edge", secret, lab.Settings{"devices": lab.Device("garage-stick", device.Path)})
	conn := listenUDP(t, network.Host("stranger"), 0)
	made, err := edge.Client().Invite(t.Context()) // an open invitation must not make the agent respond
	if err != nil {
		t.Fatal(err)
	}
	invitation, err := identity.ParseInvitation(made.Code)
	if err != nil {
		t.Fatal(err)
	}
	sentBefore, memoryBefore := datagramsSent(t, edgeHost), residentMemory(t, edge)

	seed := seeds.One(t)
	random := rand.New(rand.NewPCG(seed, 0))
	const batch = 100 // small enough to fit in the socket's receive buffer
	for sent := 0; sent < junkPackets; sent += batch {
		before := discardedBy(t, edge)
		for range batch {
			sendUDP(t, conn, edgeHost, junk(random))
		}
		waitDiscarded(t, edge, before+batch)
	}

	before := discardedBy(t, edge)
	for range batch { // forge join messages with the invitation's ID, which an eavesdropper could learn
		forged := append([]byte{5}, invitation.Key.Cluster[:4]...)
		for len(forged) < joinFirstLen {
			forged = append(forged, byte(random.Uint32()))
		}
		sendUDP(t, conn, edgeHost, forged)
	}
	waitDiscarded(t, edge, before+batch)

	wantSilence(t, edge, conn, sentBefore)
	if grown := residentMemory(t, edge) - memoryBefore; grown > 8<<20 {
		t.Errorf("memory grew by %d bytes, want at most 8 MiB", grown)
	}

	// A host with the right secret can still join.
	consumer := lab.StartAgent(t, network.Host("consumer"), "consumer", secret, lab.Settings{
		"cluster": lab.Settings{"join": []string{edgeHost.Addr.String()}},
	})
	consumer.WaitDevice("garage-stick")
}

// junk returns a random datagram, often with the type and size of a real message.
func junk(random *rand.Rand) []byte {
	sizes := []int{1, 32, 57, 64, 92, 148, joinFirstLen, 1 + random.IntN(1400), 1 + random.IntN(1400), 1 + random.IntN(1400)}
	p := make([]byte, sizes[random.IntN(len(sizes))])
	for i := range p {
		p[i] = byte(random.Uint32())
	}
	if random.IntN(2) == 0 {
		p[0] = byte(random.IntN(12))
		clear(p[1:min(4, len(p))]) // WireGuard's reserved bytes
	}
	return p
}

// wantSilence checks that the agent's host has sent no datagram since sentBefore was sampled, and that conn has
// received none from it.
func wantSilence(t *testing.T, agent *lab.Agent, conn *net.UDPConn, sentBefore uint64) {
	t.Helper()
	if sent := datagramsSent(t, agent.Host()) - sentBefore; sent != 0 {
		t.Errorf("%s has sent %d datagrams, want none", agent.Name, sent)
	}
	_ = conn.SetReadDeadline(time.Now().Add(100 * time.Millisecond))
	buffer := make([]byte, 2048)
	for {
		n, from, err := conn.ReadFromUDPAddrPort(buffer)
		if err != nil {
			return
		}
		if from.Addr().Unmap() == agent.Host().Addr {
			t.Errorf("%s responded with %d bytes, want no response", agent.Name, n)
			return
		}
	}
}

// datagramsSent returns how many UDP datagrams and ICMP messages the host has
// sent since it was made.
func datagramsSent(t *testing.T, host *lab.Host) uint64 {
	t.Helper()
	var sent uint64
	for _, query := range []struct{ file, group, field string }{
		{"/proc/net/snmp", "Udp:", "OutDatagrams"},
		{"/proc/net/snmp", "Icmp:", "OutMsgs"},
	} {
		out, err := host.Command(context.Background(), "cat", query.file).Output()
		if err != nil {
			t.Fatal(err)
		}
		n, err := counter(string(out), query.group, query.field)
		if err != nil {
			t.Fatal(err)
		}
		sent += n
	}
	return sent
}

// counter reads a table of /proc/net/snmp: a line of names, a line of numbers.
func counter(text, group, field string) (uint64, error) {
	var names []string
	for line := range strings.Lines(text) {
		fields := strings.Fields(line)
		switch {
		case len(fields) == 0 || fields[0] != group:
		case names == nil:
			names = fields
		default:
			for i, name := range names {
				if name == field {
					var n uint64
					_, err := fmt.Sscan(fields[i], &n)
					return n, err
				}
			}
		}
	}
	return 0, fmt.Errorf("no %s%s", group, field)
}

// discardedBy returns the number of datagrams that the agent has discarded.
func discardedBy(t *testing.T, agent *lab.Agent) uint64 {
	t.Helper()
	status, err := agent.Client().Status(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	var sum uint64
	for name, count := range status.Counters {
		if discardCounters.MatchString(name) {
			sum += count
		}
	}
	return sum
}

func waitDiscarded(t *testing.T, agent *lab.Agent, atLeast uint64) {
	t.Helper()
	wait.For(t, fmt.Sprintf("%s to count %d junk datagrams", agent.Name, atLeast), func() error {
		if n := discardedBy(t, agent); n < atLeast {
			status, err := agent.Client().Status(t.Context())
			return fmt.Errorf("it has %d: %v, %v", n, status.Counters, err)
		}
		return nil
	})
}

func residentMemory(t *testing.T, agent *lab.Agent) int64 {
	t.Helper()
	bytes, err := agent.ResidentMemory()
	if err != nil {
		t.Fatal(err)
	}
	return bytes
}

func listenUDP(t *testing.T, host *lab.Host, port int) *net.UDPConn {
	t.Helper()
	var conn *net.UDPConn
	err := host.Do(func() (err error) {
		conn, err = net.ListenUDP("udp4", &net.UDPAddr{Port: port})
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = conn.Close() })
	return conn
}

func sendUDP(t *testing.T, conn *net.UDPConn, to *lab.Host, datagram []byte) {
	t.Helper()
	if _, err := conn.WriteToUDPAddrPort(datagram, netip.AddrPortFrom(to.Addr, lab.MeshPort)); err != nil {
		t.Fatal(err)
	}
}

// stateFiles returns the checksum of each file in the agent's state directory, by name.
func stateFiles(t *testing.T, agent *lab.Agent) map[string]string {
	t.Helper()
	files := map[string]string{}
	dir := filepath.Join(agent.Dir, "state")
	entries, err := os.ReadDir(dir)
	if err != nil {
		t.Fatal(err)
	}
	for _, e := range entries {
		if e.Type().IsRegular() {
			text, err := os.ReadFile(filepath.Join(dir, e.Name()))
			if err != nil {
				t.Fatal(err)
			}
			files[e.Name()] = fmt.Sprintf("%x", sha256.Sum256(text))
		}
	}
	return files
}
