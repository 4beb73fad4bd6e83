package agent_test

import (
	"context"
	"io"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/mesh/meshtest"
	"github.com/serialspan/serialspan/tests/scope"
)

// A network outage during a session is recorded once on the consumer, with its full duration, whether the program
// writes or only reads. It is not recorded if no data was flowing.
func TestOutageIsListedOnce(t *testing.T) {
	for _, test := range []struct {
		name                      string
		cut                       time.Duration
		deviceSends, programSends bool
	}{
		{"a reader", 7 * time.Second, true, false},
		{"a reader, for as long as in the demo", 3 * time.Second, true, false},
		{"a reader that notices the silence itself", 14 * time.Second, true, false},
		{"a writer", 7 * time.Second, true, true},
		{"no data flows", 7 * time.Second, false, false},
	} {
		if !scope.HasCase(t, test.name == "a writer" || test.name == "no data flows") {
			continue
		}
		t.Run(test.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				f, s := newClusterFixture(t, meshtest.Link{Delay: time.Millisecond}), newStick()
				s.plug("shed")
				shed := f.start(s.node("shed", nil))
				desk := f.start(&node{name: "desk", join: []string{shed.addr.String()}})
				f.net.WaitFor(5*time.Second, "the stick at the desk", desk.resolves("stick"))

				uses := desk.ProgramUses(1000, "stick")
				port, err := client.New(client.Config{Sessions: &uses}).OpenPort(t.Context(), "stick", client.PortOptions{})
				if err != nil {
					t.Fatal(err)
				}

				ctx, cancel := context.WithCancel(t.Context())
				var running sync.WaitGroup
				defer running.Wait()
				defer port.Close()
				defer cancel()
				running.Go(func() { _, _ = io.Copy(io.Discard, port) })
				if test.deviceSends {
					running.Go(func() { s.run(ctx) })
				}
				running.Go(func() {
					for test.programSends && ctx.Err() == nil {
						_, _ = io.WriteString(port, "word")
						time.Sleep(100 * time.Millisecond)
					}
				})
				time.Sleep(time.Second)

				one, other := []*meshtest.Node{{Addr: shed.addr}}, []*meshtest.Node{{Addr: desk.addr}}
				f.net.Cut(one, other)
				time.Sleep(test.cut)
				f.net.Heal(one, other)
				time.Sleep(3 * time.Second)

				report, err := desk.Timeline(t.Context(), "stick")
				if err != nil {
					t.Fatal(err)
				}
				for list, events := range map[string][]client.Event{"host": desk.Events(0), "device": report.Events} {
					outages := slices.DeleteFunc(events, func(e client.Event) bool { return e.Kind != client.EventOutage })
					switch {
					case !test.deviceSends:
						if len(outages) > 0 {
							t.Errorf("the events of the %s have %+v, want no outage", list, outages)
						}
					case len(outages) != 1 || outages[0].Times > 1:
						t.Errorf("the events of the %s have %+v, want one outage", list, outages)
					case time.Duration(outages[0].Lasted) < test.cut-100*time.Millisecond:
						t.Errorf("the events of the %s say %q, want at least %v", list, outages[0].Text, test.cut)
					}
				}
			})
		})
	}
}

func TestOutageIsListedOnceAtFullSize(t *testing.T) { TestOutageIsListedOnce(t) }
