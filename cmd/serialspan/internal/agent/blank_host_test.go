package agent_test

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/bridge/line"
	"github.com/serialspan/serialspan/bridge/profile"
	"github.com/serialspan/serialspan/configs"
	"github.com/serialspan/serialspan/mesh/meshtest"
	"github.com/serialspan/serialspan/mesh/problem"
	"github.com/serialspan/serialspan/tests/scope"
)

// flash replaces shed with a stopped host that has the same identity, and an empty state directory.
func (s *provisionScene) flash(usb *sockets, change func(*configs.Config)) {
	s.shed.crash()
	s.shed = &node{
		name: "shed", join: []string{s.server.addr.String()}, dir: s.t.TempDir(), addr: s.net.Addr(),
		discover: usb.discover, open: openAnyPath, change: change,
	}
	s.useFile(s.shed, s.file)
}

// startCutOff starts shed without a network, and returns the function that connects it.
func (s *provisionScene) startCutOff() (connect func()) {
	shed, server := []*meshtest.Node{{Addr: s.shed.addr}}, []*meshtest.Node{{Addr: s.server.addr}}
	s.net.Cut(shed, server)
	s.start(s.shed)
	time.Sleep(time.Minute)
	return func() { s.net.Heal(shed, server) }
}

func publishAll(c *configs.Config) { c.Devices.Publish = "all" }

func wantNamesAndPorts(t *testing.T, n *node, want string) {
	t.Helper()
	var got []string
	for _, d := range n.Devices() {
		got = append(got, d.Name, d.Hardware.Port)
	}
	if fmt.Sprint(got) != want {
		t.Errorf("%s lists the devices %v, want %s", n.name, got, want)
	}
}

// The stick in port 3 was the second one. It is alone when the blank host starts, so it gets the first one's name
// for the time being.
func TestBlankHostWithLateNetwork(t *testing.T) {
	for title, meanwhile := range map[string]func(*provisionScene){
		"it keeps running": func(*provisionScene) {},
		"it restarts":      func(s *provisionScene) { s.restart(s.shed); time.Sleep(time.Minute) },
	} {
		if !scope.HasCase(t, title == "it keeps running") {
			continue
		}
		t.Run(title, func(t *testing.T) {
			inProvisionScene(t, func(t *testing.T, s *provisionScene) {
				var usb sockets
				usb.plug(map[int]string{4: ""})
				s.flash(&usb, publishAll)
				s.start(s.shed)
				time.Sleep(time.Minute)
				usb.plug(map[int]string{3: "", 4: ""})
				s.server.opens(t, "shed-serial")

				s.flash(&usb, publishAll)
				usb.plug(map[int]string{3: ""})
				connect := s.startCutOff()
				meanwhile(s)
				wantNamesAndPorts(t, s.shed, "[shed-serial 1-3]")
				s.shed.roundTrip(t, "shed-serial")

				connect()
				for began := time.Now(); !s.server.resolves("shed-serial-2")() || s.server.resolves("shed-serial")(); time.Sleep(10 * time.Millisecond) {
					if time.Since(began) > time.Minute {
						t.Fatalf("the server still lists %+v, want only shed-serial-2", s.server.Devices())
					}

					ctx, cancel := context.WithTimeout(t.Context(), 10*time.Second)
					_, err := s.server.use(ctx, "shed-serial")
					cancel()
					if err == nil {
						t.Fatal("the server has opened the stick in port 3 under the name of the one in port 4")
					}
				}
				wantNamesAndPorts(t, s.server, "[shed-serial-2 1-3]")

				usb.plug(map[int]string{3: "", 4: ""})
				s.restart(s.shed)
				time.Sleep(time.Minute)
				wantNamesAndPorts(t, s.server, "[shed-serial 1-4 shed-serial-2 1-3]")
				s.server.roundTrip(t, "shed-serial-2")
				s.waitForNoProblem(s.server, s.shed)
			})
		})
	}
}

func TestBlankHostWithLateNetworkAtFullSize(t *testing.T) { TestBlankHostWithLateNetwork(t) }

// A name that needs no correction keeps its local session when the network arrives.
func TestLateNetworkKeepsRightNames(t *testing.T) {
	for title, test := range map[string]struct {
		name      string
		wasThere  bool
		configure func(*configs.Config)
	}{
		"the same default name": {"shed-serial", true, publishAll},
		"a new stick":           {"shed-serial", false, publishAll},
		"a name from a rule": {"lock", true, func(c *configs.Config) {
			c.Devices.Rules = []configs.Rule{{Match: profile.Match{Serial: "A53X7K"}, Name: "lock"}}
		}},
	} {
		if !scope.HasCase(t, title == "the same default name") {
			continue
		}
		t.Run(title, func(t *testing.T) {
			inProvisionScene(t, func(t *testing.T, s *provisionScene) {
				var usb sockets
				usb.plug(map[int]string{1: "A53X7K"})
				if test.wasThere {
					s.flash(&usb, publishAll)
					s.start(s.shed)
					time.Sleep(time.Minute)
				}

				s.flash(&usb, test.configure)
				connect := s.startCutOff()
				if _, err := s.shed.use(t.Context(), test.name); err != nil {
					t.Fatal(err)
				}
				before := s.shed.Sessions()

				connect()
				time.Sleep(time.Minute)
				wantNamesAndPorts(t, s.server, "["+test.name+" 1-1]")
				if after := s.shed.Sessions(); len(before) == 0 || len(after) != len(before) || after[0].ID != before[0].ID {
					t.Errorf("the sessions are %+v, want the same as before: %+v", after, before)
				}
				s.waitForNoProblem(s.server, s.shed)
			})
		})
	}
}

func TestLateNetworkKeepsRightNamesAtFullSize(t *testing.T) { TestLateNetworkKeepsRightNames(t) }

// notFoundAdvice returns the next step of a host's problem.DeviceNotFound.
func notFoundAdvice(t *testing.T, n *node) string {
	t.Helper()
	time.Sleep(time.Minute)
	all := n.Status().ProblemDetails
	at := slices.IndexFunc(all, func(p client.Problem) bool { return p.Code == problem.DeviceNotFound })
	if at < 0 {
		t.Fatalf("%s has the problems %+v and the devices %+v, want %s", n.name, all, n.Devices(), problem.DeviceNotFound)
	}
	return all[at].Next
}

func TestAdviceForLostPublishCommand(t *testing.T) {
	const options = " --name door --line 9600n81 --max-stale 1s`"
	settings, _ := line.Parse("9600n81")
	door := client.PublishRequest{Port: "/dev/ttyNONE1", Name: "door", Line: settings, MaxStale: client.MaxStale(time.Second)}
	publishOn := func(s *provisionScene, request client.PublishRequest) {
		if _, err := s.shed.Publish(s.t.Context(), request); err != nil {
			s.t.Fatal(err)
		}
		time.Sleep(time.Minute)
	}
	inScene := func(title string, rule func(*provisionScene) []configs.Rule, test func(*testing.T, *provisionScene, *sockets)) {
		if !scope.HasCase(t, title == "it comes before detach" || title == "not after a rename") {
			return
		}
		t.Run(title, func(t *testing.T) {
			inProvisionScene(t, func(t *testing.T, s *provisionScene) {
				usb := new(sockets)
				usb.plug(map[int]string{1: "A53X7K"})
				s.server.change = attaching("door")
				s.restart(s.server)
				s.flash(usb, func(c *configs.Config) { c.Devices.Rules = rule(s) })
				s.start(s.shed)
				time.Sleep(time.Minute)
				publishOn(s, door)
				s.server.opens(t, "door")
				test(t, s, usb)
			})
		})
	}
	noRule := func(*provisionScene) []configs.Rule { return nil }

	inScene("it comes before detach", noRule, func(t *testing.T, s *provisionScene, usb *sockets) {
		s.flash(usb, nil)
		s.start(s.shed)
		want := "to get it back, on shed, run `serialspan publish PORT" + options +
			" (`serialspan ports` shows the PORT with the serial number A53X7K), or else"
		if got := notFoundAdvice(t, s.server); !strings.HasPrefix(got, want) || !strings.Contains(got, "serialspan detach") {
			t.Errorf("the advice is %q, want %q and then detach", got, want)
		}

		publishOn(s, door)
		s.server.roundTrip(t, "door")
		wantNoWeakening(t, s.server)
	})

	inScene("the stick has its default name", noRule, func(t *testing.T, s *provisionScene, usb *sockets) {
		s.flash(usb, publishAll)
		s.restart(s.server) // now no member remembers the name
		s.start(s.shed)
		if got, want := notFoundAdvice(t, s.server), "to get it back, on shed, run `serialspan publish shed-serial"+options; !strings.HasPrefix(got, want) {
			t.Errorf("the advice is %q, want %q", got, want)
		}
	})

	restricted := func(s *provisionScene) []configs.Rule {
		return []configs.Rule{{Match: profile.Match{Serial: "A53X7K"}, Allow: []string{s.server.Status().ID.String()}}}
	}
	inScene("a restricted name needs a rule", restricted, func(t *testing.T, s *provisionScene, usb *sockets) {
		s.flash(usb, nil)
		s.start(s.shed)
		const want = "`" + `{match: {vid: "0403", pid: "6001", serial: "A53X7K"}, name: "door", line: 9600n81, max_stale: 1s, allow: [NODEIDS]}` + "`"
		if got := notFoundAdvice(t, s.server); !strings.Contains(got, want) || strings.Contains(got, "serialspan publish") {
			t.Errorf("the advice is %q, want the rule %s and no publish command", got, want)
		}
	})

	for title, step := range map[string]func(*provisionScene, *sockets){
		"not after a rename": func(s *provisionScene, _ *sockets) { publishOn(s, client.PublishRequest{Port: "door", Name: "gate"}) },
		"not while the host is off": func(s *provisionScene, _ *sockets) {
			s.shed.crash()
			s.restart(s.server)
		},
		"not while the stick is unplugged": func(_ *provisionScene, usb *sockets) { usb.plug(nil) },
	} {
		inScene(title, noRule, func(t *testing.T, s *provisionScene, usb *sockets) {
			step(s, usb)
			time.Sleep(time.Minute)
			if all := strings.Join(s.server.Status().Problems, "\n"); !strings.Contains(all, "/nowhere/door") || strings.Contains(all, "--name door") {
				t.Errorf("the problems are %q, want one for the attachment, without advice to publish", all)
			}
		})
	}
}

func TestAdviceForLostPublishCommandAtFullSize(t *testing.T) { TestAdviceForLostPublishCommand(t) }
