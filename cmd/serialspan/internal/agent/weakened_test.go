package agent_test

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/bridge/profile"
	"github.com/serialspan/serialspan/configs"
	"github.com/serialspan/serialspan/mesh/meshtest"
	"github.com/serialspan/serialspan/mesh/problem"
	"github.com/serialspan/serialspan/registry"
)

// acceptWeakening checks that a host reports a loss, and runs the accept command that it advises.
func acceptWeakening(t *testing.T, n *node, loss string) {
	t.Helper()
	time.Sleep(time.Minute)
	all := n.Status().ProblemDetails
	at := slices.IndexFunc(all, func(p client.Problem) bool { return p.Code == problem.DeviceWeakened })
	if at < 0 || !strings.Contains(all[at].Cause, loss) || len(all[at].Actions) != 1 {
		t.Fatalf("%s has the problems %+v, want one that says %q and has an action", n.name, all, loss)
	}

	query := regexp.MustCompile("`serialspan accept (\\S+)`").FindStringSubmatch(all[at].Next)[1]
	if _, err := n.Accept(query); err != nil {
		t.Fatalf("accept %s: %v", query, err)
	}
}

func wantNoWeakening(t *testing.T, nodes ...*node) {
	t.Helper()
	time.Sleep(time.Minute)
	for _, n := range nodes {
		if all := n.Status().ProblemDetails; slices.ContainsFunc(all, func(p client.Problem) bool { return p.Code == problem.DeviceWeakened }) {
			t.Errorf("%s has the problems %+v, want no %s", n.name, all, problem.DeviceWeakened)
		}
	}
}

// The consumer reports a standby host that lacks an option of the first host. Data keeps flowing.
func TestStandbyWithWeakerSettings(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newStandbyFixture(t, "a", "b")
		first := f.startAll()
		if _, err := first.Publish(t.Context(), client.PublishRequest{Port: "zwave", MaxStale: client.MaxStale(time.Second)}); err != nil {
			t.Fatal(err)
		}
		program := f.poll(f.desk, "zwave")
		wantNoWeakening(t, f.desk, first)

		first.crash()
		program.wantAnswer(10 * time.Second)
		acceptWeakening(t, f.desk, "max_stale is off instead of 1s")
		wantNoWeakening(t, f.desk)
		program.wantAnswer(time.Second)
	})
}

// sockets holds the USB ports in which a host has a stick of one model, with their serial numbers.
type sockets struct {
	present atomic.Pointer[[]profile.Candidate]
}

func (s *sockets) plug(serials map[int]string) {
	var all []profile.Candidate
	for port, serial := range serials {
		hardware := registry.Hardware{VID: "0403", PID: "6001", Serial: serial, Port: fmt.Sprint("1-", port)}
		all = append(all, profile.Candidate{Path: fmt.Sprint("/dev/ttyNONE", port), Hardware: hardware})
	}
	s.present.Store(&all)
	time.Sleep(time.Minute)
}

func (s *sockets) discover() ([]profile.Candidate, error) { return *s.present.Load(), nil }

// The owner reports a stick that has left its rule, even after a crash. Deleted files lose no option.
func TestOwnerReportsWeakerSettings(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var usb sockets
		usb.plug(map[int]string{1: "A53X7K"})
		f := newClusterFixture(t, meshtest.Link{})
		shed := f.start(&node{name: "shed", discover: usb.discover, change: func(c *configs.Config) {
			c.Devices.Rules = []configs.Rule{{Match: profile.Match{Port: "1-1"}, Name: "lock", Line: "9600n81"}, {Match: profile.Match{VID: "0403"}, Name: "lock"}}
		}})
		if _, err := shed.Publish(t.Context(), client.PublishRequest{Port: "lock", MaxStale: client.MaxStale(time.Second)}); err != nil {
			t.Fatal(err)
		}

		usb.plug(map[int]string{2: "A53X7K"})
		shed.crash()
		f.start(shed)
		acceptWeakening(t, shed, "weaker: line is 115200n81 instead of 9600n81")

		for _, pattern := range []string{"published-options.json*", "published*"} {
			shed.stop()
			files, _ := filepath.Glob(filepath.Join(shed.dir, pattern))
			for _, file := range files {
				if err := os.Remove(file); err != nil {
					t.Fatal(err)
				}
			}
			f.start(shed)
			wantNoWeakening(t, shed)
			if got := shed.Ports()[0].StaleLimits.MaxStale.Value; len(files) == 0 || got != "1s" {
				t.Errorf("without the files %q, max_stale is %s, want 1s", files, got)
			}
		}
	})
}

// Two sticks without serial numbers got their names in the opposite order of their USB ports.
func TestBlankHostDoesNotSwapNames(t *testing.T) {
	for title, isRemembered := range map[string]bool{"a member remembers them": true, "no member does": false} {
		t.Run(title, func(t *testing.T) {
			inProvisionScene(t, func(t *testing.T, s *provisionScene) {
				var usb sockets
				startBlank := func() {
					s.shed.crash()
					s.shed = &node{name: "shed", join: []string{s.server.addr.String()}, discover: usb.discover, change: func(c *configs.Config) {
						c.Devices.Publish = "all"
					}}
					s.useFile(s.shed, s.file)
					s.start(s.shed)
					time.Sleep(time.Minute)
				}
				usb.plug(map[int]string{4: ""})
				startBlank()
				usb.plug(map[int]string{3: "", 4: ""})

				want := "[shed-serial 1-4 shed-serial-2 1-3]"
				if !isRemembered {
					s.shed.crash()
					s.restart(s.server)
					want = "[]"
				}
				startBlank()

				var got []string
				for _, d := range s.server.Devices() {
					got = append(got, d.Name, d.Hardware.Port)
				}
				if fmt.Sprint(got) != want {
					t.Errorf("the devices are %v, want %s", got, want)
				}
				if all := strings.Join(problems(s.shed), "\n"); strings.Contains(all, "--name NAME") == isRemembered {
					t.Errorf("shed has the problems %q, want advice to name the sticks only if no member remembers them", all)
				}
			})
		})
	}
}
