package agent_test

import (
	"context"
	"encoding/binary"
	"errors"
	"io"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/bridge/profile"
	"github.com/serialspan/serialspan/bridge/publish"
	"github.com/serialspan/serialspan/configs"
	"github.com/serialspan/serialspan/mesh/meshtest"
	"github.com/serialspan/serialspan/mesh/problem"
	"github.com/serialspan/serialspan/tests/scope"
)

// reader records the 32-bit words that a program reads from a port.
type reader struct {
	mu    sync.Mutex
	words []uint32
	ended chan error
}

func read(from io.Reader) *reader {
	r := &reader{ended: make(chan error, 1)}
	go func() {
		word := make([]byte, 4)
		for {
			if _, err := io.ReadFull(from, word); err != nil {
				r.ended <- err
				return
			}
			r.mu.Lock()
			r.words = append(r.words, binary.BigEndian.Uint32(word))
			r.mu.Unlock()
		}
	}()
	return r
}

func (r *reader) last() uint32 {
	r.mu.Lock()
	defer r.mu.Unlock()
	if len(r.words) == 0 {
		return 0
	}
	return r.words[len(r.words)-1]
}

// opens opens a device and closes it again.
func (n *node) opens(t *testing.T, device string) {
	t.Helper()
	stream, err := n.use(context.Background(), device)
	if err != nil {
		t.Fatal(err)
	}
	if err := stream.Close(); err != nil {
		t.Error(err)
	}
}

// theirs is the second stick's initial counter value, so that tests can tell which stick sent a word.
const theirs = 1 << 30

// Two hosts publish sticks with the same name, and the host in use crashes. The program may switch to the other
// stick only if it has the same serial number and the query does not specify a host. For a host that has never
// opened the name, it is ambiguous.
func TestNameLeadsToOneStick(t *testing.T) {
	for _, row := range []struct {
		what, serial string
		byNodeID     bool
		same         bool // the second stick is indistinguishable from the first
	}{
		{"another stick", "B77Q2M", false, false},
		{"no serial number", "", false, false},
		{"its serial number copied, the node named", stickUSB.Serial, true, false},
		{"the stick itself", stickUSB.Serial, false, true},
	} {
		if !scope.HasCase(t, row.what == "another stick") {
			continue
		}
		t.Run(row.what, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) { nameLeadsToOneStick(t, row.serial, row.byNodeID, row.same) })
		})
	}
}

func TestNameLeadsToOneStickAtFullSize(t *testing.T) { TestNameLeadsToOneStick(t) }

func nameLeadsToOneStick(t *testing.T, serial string, byNodeID, same bool) {
	f := newClusterFixture(t, meshtest.Link{Delay: 10 * time.Millisecond})
	ours, other := newStick(), newStick()
	ours.at, other.at, other.usb.Serial, other.next = "attic", "cellar", serial, theirs
	if serial == "" {
		ours.usb.Serial = ""
	}
	attic := f.start(ours.node("attic", nil))
	through := []string{attic.addr.String()}
	consumer := f.start(&node{name: "consumer", join: through})
	late := f.start(&node{name: "late", join: through})
	f.net.WaitFor(5*time.Second, "the stick at the consumer", consumer.resolves("stick"))

	query := "stick"
	if byNodeID {
		query = "stick@" + attic.Status().ID.String()
	}
	open := func(n *node) (io.ReadWriteCloser, error) {
		ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
		defer cancel()
		return n.use(ctx, query)
	}
	stream, err := open(consumer)
	if err != nil {
		t.Fatal(err)
	}

	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()
	go ours.run(ctx)
	go other.run(ctx)
	application := read(stream)

	cellar := f.start(other.node("cellar", append(through, consumer.addr.String())))
	f.net.WaitFor(5*time.Second, "both sticks at all", func() bool { return len(consumer.Devices()) == 2 && len(late.Devices()) == 2 })
	time.Sleep(time.Second)
	if last := application.last(); last == 0 || last >= theirs {
		t.Errorf("with both sticks online, the program read word %d; want one from the first stick", last)
	}
	if _, err := late.Resolve("stick"); !errors.Is(err, client.Ambiguous) || !strings.Contains(err.Error(), "stick@attic, stick@cellar") {
		t.Errorf("first lookup of the name: got %v, want Ambiguous with both sticks", err)
	}

	attic.crash()
	time.Sleep(time.Minute)
	if last := application.last(); last >= theirs && !same {
		t.Errorf("after the crash, the program read word %d from the wrong stick", last)
	}

	again, err := open(consumer)
	if err == nil {
		words := read(again)
		time.Sleep(time.Second)
		if last := words.last(); !same || last < theirs {
			t.Errorf("reopening succeeded and read word %d; want success only for a moved stick, with data from its new host", last)
		}
		_ = again.Close()
	} else if same {
		t.Errorf("reopen the moved stick: %v", err)
	}

	if _, err := late.Resolve("stick"); !same && !byNodeID && !errors.Is(err, client.Ambiguous) {
		t.Errorf("first lookup after the crash: got %v, want Ambiguous", err)
	}
	_ = stream.Close()
	if same || byNodeID {
		return
	}

	// The operator accepts the other stick.
	accepted, err := consumer.Accept("stick@cellar")
	if err != nil || accepted.Device.NodeID != cellar.Status().ID {
		t.Fatalf("Accept returned %+v, %v; want the stick on cellar", accepted, err)
	}

	again, err = open(consumer)
	if err != nil {
		t.Fatal(err)
	}
	application = read(again)
	time.Sleep(time.Second)
	if application.last() < theirs {
		t.Errorf("after Accept, the program read word %d; want one from the second stick", application.last())
	}
	_ = again.Close()
}

// While the owner is briefly unreachable, a session must not move to another member that claims to have the same
// stick.
func TestOutageDoesNotMoveSession(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newClusterFixture(t, meshtest.Link{Delay: 10 * time.Millisecond})
		ours, copied := newStick(), newStick()
		ours.at, copied.at, copied.next = "attic", "cellar", theirs
		attic := f.start(ours.node("attic", nil))
		through := []string{attic.addr.String()}
		consumer := f.start(&node{name: "consumer", join: through})
		f.net.WaitFor(5*time.Second, "the stick", consumer.resolves("stick"))

		stream, err := consumer.use(context.Background(), "stick")
		if err != nil {
			t.Fatal(err)
		}
		defer stream.Close()
		ctx, cancel := context.WithCancel(context.Background())
		defer cancel()
		go ours.run(ctx)
		go copied.run(ctx)
		application := read(stream)

		cellar := f.start(copied.node("cellar", append(through, consumer.addr.String())))
		f.net.WaitFor(5*time.Second, "both sticks", func() bool { return len(consumer.Devices()) == 2 })
		time.Sleep(time.Second)

		f.net.CutAddrs(attic.addr, consumer.addr)
		f.net.CutAddrs(attic.addr, cellar.addr)
		time.Sleep(8 * time.Second)
		if last := application.last(); last == 0 || last >= theirs {
			t.Errorf("the program read word %d, want one from the original stick", last)
		}
	})
}

// After a host is reinstalled, a stick without a serial number cannot be recognised. Its name must not resolve
// until the operator accepts it.
func TestNameWaitsToBeAccepted(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newClusterFixture(t, meshtest.Link{Delay: 10 * time.Millisecond})
		s := newStick()
		s.usb.Serial, s.at = "", "attic"
		consumer := f.start(&node{name: "consumer"})
		through := []string{consumer.addr.String()}
		attic := f.start(s.node("attic", through))
		f.net.WaitFor(5*time.Second, "the stick", consumer.resolves("stick"))
		consumer.opens(t, "stick")

		attic.crash()
		f.start(s.node("attic", through)) // with a fresh state directory
		f.net.WaitFor(5*time.Second, "the new node", func() bool { return len(consumer.Devices()) == 2 })
		if _, err := consumer.use(context.Background(), "stick"); !errors.Is(err, client.Away) {
			t.Errorf("open before the old host is removed: got %v, want Away", err)
		}

		if _, err := consumer.RemoveNode(context.Background(), attic.Status().ID.String()); err != nil {
			t.Fatal(err)
		}
		f.net.WaitFor(5*time.Second, "its devices to go", func() bool { return len(consumer.Devices()) == 1 })
		if _, err := consumer.Resolve("stick"); !errors.Is(err, client.Changed) || !strings.Contains(err.Error(), "serialspan accept stick@") {
			t.Errorf("resolve after the old host is removed: got %v, want Changed with the accept command", err)
		}

		if _, err := consumer.Accept("stick"); err != nil {
			t.Error(err)
		}
		consumer.opens(t, "stick")
	})
}

// The accept action for a changed stick includes the NodeID, so it cannot match a stick on a different host.
// Running it resolves the problem.
func TestAcceptActionNamesOneStick(t *testing.T) {
	for query, name := range map[string]string{"stick": "stick", "stick@attic": "stick", "zone=roof": "zone=roof"} {
		synctest.Test(t, func(t *testing.T) {
			f := newClusterFixture(t, meshtest.Link{Delay: 10 * time.Millisecond})
			s := newStick()
			s.usb.Serial, s.at = "", "attic"
			consumer := f.start(&node{name: "consumer"})
			install := func() *node {
				n := s.node("attic", []string{consumer.addr.String()})
				rules := n.change
				n.change = func(c *configs.Config) {
					rules(c)
					c.Node.Labels = map[string]string{"zone": "roof"}
				}
				return f.start(n)
			}

			old := install()
			f.net.WaitFor(5*time.Second, "the stick", consumer.resolves(query))
			consumer.opens(t, query)
			old.crash()
			oldID, newID := old.Status().ID.String(), install().Status().ID.String()
			time.Sleep(10 * time.Second) // the removal outdates the secret of a host that has not joined yet
			if _, err := consumer.RemoveNode(t.Context(), oldID); err != nil {
				t.Fatal(err)
			}
			time.Sleep(time.Minute)

			p := consumer.LookupProblem(query)
			actions := p.Actions
			if len(actions) != 1 || actions[0] != (problem.Action{Kind: "accept", Name: name + "@" + newID}) {
				t.Fatalf("%s: the actions for %q are %v, want only accept with the new NodeID", query, p, actions)
			}

			if _, err := consumer.Accept(name + "@" + oldID); !errors.Is(err, client.NotFound) || consumer.resolves(query)() {
				t.Errorf("%s: accept with the old NodeID: got %v, want NotFound and no change", query, err)
			}
			if _, err := consumer.Accept(actions[0].Name); err != nil {
				t.Fatal(err)
			}
			consumer.opens(t, query)
		})
	}
}

// Both the owner and the consumer remember which stick has which name across a restart, even if one stick appears
// late.
func TestNameIsKept(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newClusterFixture(t, meshtest.Link{Delay: 10 * time.Millisecond})
		one, two := newStick(), newStick()
		one.at, two.at, two.usb.Serial, two.usb.Port, two.path = "attic", "attic", "B77Q2M", "1-2", "/dev/ttyTEST1"
		one.next, two.next = 1, theirs
		attic := f.start(both(one, two))
		consumer := f.start(&node{name: "consumer", join: []string{attic.addr.String()}})
		f.net.WaitFor(5*time.Second, "the sticks", func() bool { return consumer.resolves("stick")() && consumer.resolves("stick-2")() })
		consumer.opens(t, "stick")
		attic.stop()
		consumer.stop()

		one.plug("") // the first stick is missing at startup
		attic.Agent, consumer.Agent = nil, nil
		f.start(attic)
		f.start(consumer)
		f.net.WaitFor(10*time.Second, "the second stick", consumer.resolves("stick-2"))
		if _, err := consumer.Resolve("stick"); !errors.Is(err, client.Away) {
			t.Errorf("resolve the missing stick: got %v, want Away", err)
		}

		time.Sleep(time.Minute)
		one.plug("attic")
		f.net.WaitFor(5*time.Second, "the first stick", consumer.resolves("stick"))
		found, err := consumer.Resolve("stick")
		if err != nil || found.Device.Hardware.Serial != stickUSB.Serial {
			t.Errorf("Resolve returned %+v, %v; want the first stick", found, err)
		}
	})
}

// both returns a node named attic with two sticks that match the same rule.
func both(one, two *stick) *node {
	n, other := one.node("attic", nil), two.node("attic", nil)
	first, open := n.discover, n.open
	n.discover = func() ([]profile.Candidate, error) {
		a, _ := first()
		b, _ := other.discover()
		return slices.Concat(a, b), nil
	}
	n.open = func(spec publish.PortSpec) (publish.Port, error) {
		if port, err := open(spec); err == nil {
			return port, nil
		}
		return other.open(spec)
	}
	return n
}
