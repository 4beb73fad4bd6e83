package agent_test

import (
	"context"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"testing/fstest"
	"testing/synctest"
	"time"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/bridge/profile"
	"github.com/serialspan/serialspan/mesh/meshtest"
	"github.com/serialspan/serialspan/mesh/problem"
	"github.com/serialspan/serialspan/registry"
	"github.com/serialspan/serialspan/tests/scope"
	"github.com/serialspan/serialspan/tests/wait"
)

// onBoard returns a root file system that reports the given board serial number.
func onBoard(serial string) fs.FS {
	return fstest.MapFS{"sys/firmware/devicetree/base/serial-number": {Data: []byte(serial + "\x00")}}
}

const firstBoard, secondBoard = "10000000a3f1c27e", "100000007be04d19"

// cloneOf returns a node with a copy of the original's state directory, but its own address and stick.
func (f *clusterFixture) cloneOf(original *node, s *stick, board string) *node {
	n := s.node(original.name, original.join)
	n.dir, n.addr, n.root = filepath.Join(f.t.TempDir(), "state"), f.net.Addr(), onBoard(board)
	synctest.Wait() // let the original finish writing its state before copying it
	if err := os.CopyFS(n.dir, os.DirFS(original.dir)); err != nil {
		f.t.Fatal(err)
	}
	files, _ := filepath.Glob(filepath.Join(n.dir, "*"))
	for _, file := range files {
		if err := os.Chmod(file, 0o600); err != nil {
			f.t.Fatal(err)
		}
	}
	return n
}

// reports returns a condition that is true if one of the node's problems contains all the given texts.
func (n *node) reports(texts ...string) func() bool {
	return func() bool {
		return slices.ContainsFunc(n.Status().Problems, func(problem string) bool {
			return !slices.ContainsFunc(texts, func(text string) bool { return !strings.Contains(problem, text) })
		})
	}
}

// shedAndServer starts two nodes: shed owns the stick, and server has opened it once.
func shedAndServer(f *clusterFixture, s *stick, board string) (shed, server *node) {
	server = f.start(&node{name: "server"})
	s.at = "shed"
	shed = s.node("shed", []string{server.addr.String()})
	shed.root = onBoard(board)
	f.start(shed)
	f.net.WaitFor(5*time.Second, "the stick", server.resolves("stick"))
	server.opens(f.t, "stick")
	return shed, server
}

// radio returns a stick without a serial number, at the node shed.
func radio() *stick {
	s := newStick()
	s.usb.Serial, s.at = "", "shed"
	return s
}

// A host with a cloned disk starts during a session. No data may reach the clone's stick, all members must report
// the clone, and `serialspan separate` must give it its own identity.
func TestClonedDiskTakesNoSession(t *testing.T) {
	for what, boards := range map[string][2]string{"two boards": {firstBoard, secondBoard}, "boards without numbers": {}} {
		t.Run(what, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				f := newClusterFixture(t, meshtest.Link{Delay: 10 * time.Millisecond})
				ours, other := radio(), radio()
				shed, server := shedAndServer(f, ours, boards[0])
				port, err := server.use(t.Context(), "stick")
				if err != nil {
					t.Fatal(err)
				}

				clone := f.start(f.cloneOf(shed, other, boards[1]))
				const words = 100
				for range words {
					if _, err := port.Write([]byte("word")); err != nil {
						t.Fatal(err)
					}
					time.Sleep(200 * time.Millisecond)
				}
				if got, astray := ours.count(), other.count(); got != words || astray > 0 {
					t.Errorf("of %d writes, the original's stick got %d and the clone's got %d; want all and none", words, got, astray)
				}

				for _, n := range []*node{server, shed} {
					if !n.reports("host shed: a copy at "+clone.addr.Addr().String(), "identity", "serialspan separate")() {
						t.Errorf("%s reports %q, want a problem about the clone", n.name, n.Status().Problems)
					}
				}
				if problems := clone.Status().Problems; len(problems) != 1 || !clone.reports("another host at "+shed.addr.Addr().String(), "serialspan separate")() {
					t.Errorf("the clone reports %q, want one problem that names the original", problems)
				}

				if _, err := shed.Separate(client.SeparateRequest{}); !errors.Is(err, client.Refused) {
					t.Errorf("Separate on the original: got %v, want Refused", err)
				}
				if changed, err := clone.AcceptBoard(); changed || errors.Is(err, client.Refused) != (boards[1] != "") {
					t.Errorf("AcceptBoard on the clone: got %v, %v; want no change, and Refused if the board has a serial number", changed, err)
				}

				if _, err := clone.Separate(client.SeparateRequest{Name: "shed"}); !errors.Is(err, client.Refused) {
					t.Errorf("Separate with the original's name: got %v, want Refused", err)
				}

				if _, err := clone.Separate(client.SeparateRequest{}); err != nil {
					t.Fatal(err)
				}
				clone.stop()
				f.start(clone)
				wait.InVirtualTime(t, 20*time.Second, "a third node, and no copy", func() bool { return len(server.Devices()) == 2 && !server.reports("a copy")() })
				if found, err := server.Resolve("stick"); err != nil || found.Device.NodeID != shed.Status().ID || clone.reports("board")() {
					t.Errorf("stick resolves to %+v, %v, and the new node reports %q; want the original's stick and no problem about the board", found.Device, err, clone.Status().Problems)
				}
			})
		})
	}
}

func (s *stick) count() int {
	s.mu.Lock()
	defer s.mu.Unlock()
	return len(s.got)
}

// After its disk moves to different hardware, a node publishes only known sticks with a unique serial number,
// until the operator accepts the new board. The acceptance survives a restart.
func TestDiskInAnotherBoard(t *testing.T) {
	for _, row := range []struct {
		what, serial, serialThere, board string
		published                        bool
	}{
		{"no serial number", "", "", secondBoard, false},
		{"a serial number that many have", "0001", "0001", secondBoard, false},
		{"another stick", stickUSB.Serial, "B77Q2M", secondBoard, false},
		{"the known stick", stickUSB.Serial, stickUSB.Serial, secondBoard, true},
		{"the same board", "", "", firstBoard, true},
		{"a board without a number", "", "", "0000000000000000", true},
	} {
		if !scope.HasCase(t, row.what == "another stick" || row.what == "the known stick") {
			continue
		}
		t.Run(row.what, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				f := newClusterFixture(t, meshtest.Link{Delay: 10 * time.Millisecond})
				before, there := radio(), radio()
				before.usb.Serial, there.usb.Serial = row.serial, row.serialThere
				shed, server := shedAndServer(f, before, firstBoard)
				id := shed.Status().ID

				shed.stop()
				moved := f.start(f.cloneOf(shed, there, row.board))
				time.Sleep(15 * time.Second) // wait until a rule may reassign its name to a different stick

				if server.resolves("stick")() != row.published || moved.Status().ID != id {
					t.Fatalf("the server lists %+v, want published=%v and an unchanged NodeID", server.Devices(), row.published)
				}
				for _, n := range []*node{server, moved} {
					if n.reports("another board", "serialspan accept --board")() != (row.board == secondBoard) {
						t.Errorf("%s reports %q, want a problem about the board only if it differs", n.name, n.Status().Problems)
					}
				}
				if port := moved.Ports()[0]; strings.Contains(port.Next, "accept --board") == row.published {
					t.Errorf("the port is %+v, want advice to accept the board only if it is unpublished", port)
				}

				if changed, err := moved.AcceptBoard(); err != nil || changed != (row.board == secondBoard) {
					t.Fatalf("AcceptBoard returned %v, %v; want a change only if the board differs", changed, err)
				}
				for range 2 {
					f.net.WaitFor(2*time.Second, "the stick, and no problem", func() bool {
						return server.resolves("stick")() && !server.reports("board")() && !moved.reports("board")()
					})
					server.opens(t, "stick")
					moved.stop()
					f.start(moved)
				}
			})
		})
	}
}

func TestDiskInAnotherBoardAtFullSize(t *testing.T) { TestDiskInAnotherBoard(t) }

// Sessions go to the host on the original hardware, even if its clone started first.
func TestRecordedBoardStartsLast(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newClusterFixture(t, meshtest.Link{Delay: 10 * time.Millisecond})
		ours, other := radio(), radio()
		shed, server := shedAndServer(f, ours, firstBoard)
		shed.stop()
		clone := f.start(f.cloneOf(shed, other, secondBoard))
		time.Sleep(time.Minute)

		f.start(shed)
		f.net.WaitFor(2*time.Second, "the stick", server.resolves("stick"))
		port, err := server.use(t.Context(), "stick")
		if err != nil {
			t.Fatal(err)
		}
		if _, err := port.Write([]byte("word")); err != nil {
			t.Fatal(err)
		}
		f.net.WaitFor(time.Second, "the word at the right radio", func() bool { return ours.count() == 1 })
		f.net.WaitFor(2*time.Second, "the copy to be named", server.reports("a copy at "+clone.addr.Addr().String()))
	})
}

// A clone offers no devices to Home Assistant while the original is running, because Home Assistant identifies
// devices by MAC address and both would use the same one.
func TestCopyOffersNothing(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newClusterFixture(t, meshtest.Link{Delay: 10 * time.Millisecond})
		found := profile.Candidate{Path: stickPath, Hardware: registry.Hardware{VID: "1a86", PID: "7523", Port: "1"}}
		shed := offering("shed", []string{"at-1"}, found)
		shed.join = []string{f.start(&node{name: "server"}).addr.String()}
		if offers := f.offersOf(shed); len(offers) != 1 {
			t.Fatalf("the original offers %v, want one device", offers)
		}

		clone := f.cloneOf(shed, radio(), "")
		clone.change, clone.discover = shed.change, shed.discover
		f.start(clone)
		for range 150 {
			if time.Sleep(100 * time.Millisecond); len(clone.Offers()) > 0 {
				t.Fatalf("the clone offers %v, want nothing", clone.Offers())
			}
		}
		if !clone.reports("not offered to Home Assistant", "serialspan separate")() || len(shed.Offers()) != 1 {
			t.Errorf("the clone reports %q and the original offers %v; want advice to separate, and one offer", clone.Status().Problems, shed.Offers())
		}

		shed.crash()
		wait.InVirtualTime(t, 30*time.Second, "the copy to take over", func() bool { return len(clone.Offers()) == 1 })
	})
}

// A host that joins after another host has died learns that host's devices from the registry, but never sees it as
// a member. Removing the dead host must still remove its devices.
func TestRemovalOfAHostThatWasNeverMet(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newClusterFixture(t, meshtest.Link{Delay: 10 * time.Millisecond})
		s := radio()
		shed, server := shedAndServer(f, s, firstBoard)
		old := shed.Status().ID
		shed.crash()
		time.Sleep(5 * time.Minute)

		again := f.start(s.node("shed", shed.join))
		hasOld := func() bool {
			return slices.ContainsFunc(again.Devices(), func(d client.Device) bool { return d.NodeID == old })
		}
		wait.InVirtualTime(t, time.Minute, "the old member's device", hasOld)
		if slices.ContainsFunc(again.Nodes(), func(n client.Node) bool { return n.ID == old }) {
			t.Fatal("invalid setup: the new host knows the old member")
		}

		for _, host := range []*node{server, again} {
			if _, err := host.RemoveNode(t.Context(), old.String()); err != nil {
				t.Fatal(err)
			}
		}
		f.net.WaitFor(5*time.Second, "the old member's device to go", func() bool { return !hasOld() })
	})
}

// A host whose stick has no serial number is reinstalled. The status must immediately list the old and the new
// device, with a working accept command. It must never advise switching the host on.
func TestReinstalledMachine(t *testing.T) {
	for what, later := range map[string]time.Duration{"at once": 2 * time.Second, "when gossip knows": 2 * time.Minute} {
		t.Run(what, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				f := newClusterFixture(t, meshtest.Link{Delay: 10 * time.Millisecond})
				s := radio()
				shed, server := shedAndServer(f, s, firstBoard)
				server.opens(t, "stick@shed")
				old := shed.Status().ID.String()
				shed.crash()
				again := f.start(s.node("shed", shed.join)).Status().ID.String()
				time.Sleep(later)

				server.AskNodes(t.Context())
				_, opening := server.Uses().Resolve(context.Background(), "stick")
				status := strings.Join(server.Status().Problems, "\n")
				advice := "only if you reinstalled it: serialspan accept stick@" + again
				for _, want := range []string{"stick@" + old + " (host shed, offline)", "stick@" + again + " (host shed, online)", advice} {
					if !strings.Contains(status, want) {
						t.Errorf("status lacks %q:\n%s", want, status)
					}
				}
				if later > time.Minute && (!errors.Is(opening, client.Away) || !strings.Contains(opening.Error(), advice)) {
					t.Errorf("open: got %v, want Away with the advice %q", opening, advice)
				}
				if wrong := regexp.MustCompile(`switch that|check that it is on|set node.name|stick@shed`).FindString(status); wrong != "" {
					t.Errorf("status contains the misleading advice %q:\n%s", wrong, status)
				}

				for _, bare := range []string{"stick", "stick@shed"} {
					if _, err := server.Accept(bare); !errors.Is(err, client.Ambiguous) || later > time.Minute && !strings.HasSuffix(err.Error(), "serialspan accept stick@"+again) {
						t.Errorf("accept %s: got %v, want Ambiguous, with the full command once the old host is offline", bare, err)
					}
				}

				wantActions(t, server, problem.Action{Kind: "accept", Name: "stick@" + again}, problem.Action{Kind: "remove-node", Node: old})
				if _, err := server.Accept("stick@" + again); err != nil {
					t.Fatal(err)
				}
				server.opens(t, "stick")
				server.opens(t, "stick@shed")
				if server.reports("accept stick")() || !server.reports("serialspan nodes remove "+old)() {
					t.Errorf("problems after accept are %q, want advice to remove the old host and none to accept", server.Status().Problems)
				}

				if _, err := server.RemoveNode(t.Context(), old); err != nil {
					t.Fatal(err)
				}
				f.net.WaitFor(5*time.Second, "no problem with the name", func() bool { return !server.reports("stick")() })
			})
		})
	}
}
