package network

import (
	"encoding/json"
	"errors"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/tests/internal/lab"
	"github.com/serialspan/serialspan/tests/wait"
)

// diagnosis is a finding of doctor --json.
type diagnosis struct {
	What, Evidence, Do string
	Hint               bool
}

// doctorOn runs doctor and returns the findings whose subject matches about, split into problems and hints.
func doctorOn(t *testing.T, a *lab.Agent, about *regexp.Regexp) (wrong, hints []diagnosis) {
	t.Helper()
	out, err := a.Run("doctor", "--json")
	var answer struct{ Findings []diagnosis }
	if badJSON := json.Unmarshal([]byte(out), &answer); badJSON != nil {
		t.Fatalf("doctor on %s: %v, %v", a.Name, err, badJSON)
	}

	for _, f := range answer.Findings {
		switch {
		case !about.MatchString(f.What):
		case f.Hint:
			hints = append(hints, f)
		default:
			wrong = append(wrong, f)
		}
	}

	if len(wrong) > 0 && err == nil {
		t.Errorf("doctor on %s exited with status 0, want a failure for the problems %+v", a.Name, wrong)
	}
	return wrong, hints
}

// wantOne checks that there is exactly one finding, with the given subject and containing all the words.
func wantOne(t *testing.T, where string, have []diagnosis, what string, words ...string) {
	t.Helper()
	if len(have) != 1 || have[0].What != what || slices.ContainsFunc(words, func(w string) bool {
		return !strings.Contains(have[0].Evidence+have[0].Do, w)
	}) {
		t.Errorf("doctor on %s reported %+v, want one finding about %q containing %q", where, have, what, words)
	}
}

var (
	sizes  = regexp.MustCompile("^(path |packet size$)")
	router = regexp.MustCompile("^router of this host$")
)

// TestDoctorPacketSize sets up a path that silently drops large packets. Doctor must report that at both ends, and
// its advice must fix it. If the router reports its MTU, doctor must give at most a hint.
func TestDoctorPacketSize(t *testing.T) {
	t.Parallel()
	const narrow = 1100
	network, secret := lab.NewNetwork(t, "cloud", "edge"), lab.NewSecret(t)
	host := network.Host("cloud")
	cloud := lab.StartAgent(t, host, "cloud", secret, nil)
	edge := lab.StartAgent(t, network.Host("edge"), "edge", secret, lab.Settings{"cluster": lab.Settings{"join": []string{host.Addr.String()}}})
	for _, a := range []*lab.Agent{cloud, edge} {
		wait.For(t, "a path from "+a.Name, func() error {
			nodes, err := a.Client().Nodes(t.Context())
			if err == nil && slices.ContainsFunc(nodes, func(n client.Node) bool { return !n.Self && n.State == client.NodeAlive && n.Path == "direct" }) {
				return nil
			}
			return errors.Join(err, errors.New("there is none"))
		})
	}

	if wrong, hints := doctorOn(t, cloud, sizes); len(wrong)+len(hints) > 0 {
		t.Errorf("doctor on a healthy path reported problems %+v and hints %+v, want none", wrong, hints)
	}

	endBlackHole := network.BlackHole(t, edge.Host(), narrow)
	began := time.Now()
	wrong, _ := doctorOn(t, cloud, sizes)
	t.Logf("after %v: %+v", time.Since(began).Round(time.Millisecond), wrong)
	endpoint := edge.Host().Addr.String() + ":51821"
	wantOne(t, "cloud", wrong, "path to edge", "direct "+endpoint, "up to 1072 bytes", "more than 1100 bytes are silently dropped", "here set the MTU", "to 1100")
	wrong, _ = doctorOn(t, edge, sizes)
	wantOne(t, "edge", wrong, "path from cloud", "up to 1072 bytes", "on cloud set the MTU", "to 1100")

	route := "route replace default via 10.91.1.1"
	host.IP(route + " mtu 1100")
	wrong, hints := doctorOn(t, cloud, sizes)
	if len(wrong) > 0 {
		t.Errorf("doctor on cloud reported %+v after setting the advised MTU, want no problems", wrong)
	}
	wantOne(t, "cloud", hints, "packet size", "1148 bytes to edge are sent in two fragments", "1100")
	if wrong, _ = doctorOn(t, edge, sizes); len(wrong) > 0 {
		t.Errorf("doctor on edge reported %+v after setting the advised MTU on cloud, want no problems", wrong)
	}

	// Now the router reports its MTU instead of dropping packets silently.
	endBlackHole()
	host.IP(route)
	network.SetMTU(t, "edge", 1090)
	if wrong, hints = doctorOn(t, cloud, sizes); len(wrong) > 0 {
		t.Errorf("doctor reported %+v behind a router that reports its MTU, want no problems", wrong)
	}

	// Some kernels accept no path MTU below 1280. They let the router fragment, which the host cannot see.
	learnt, err := host.Command(t.Context(), "ip", "route", "get", edge.Host().Addr.String()).Output()
	if err != nil {
		t.Fatal(err)
	}
	if !strings.Contains(string(learnt), "mtu lock 1280") {
		wantOne(t, "cloud", hints, "packet size", "1148 bytes to edge are sent in two fragments", "1090")
	} else if len(hints) > 0 {
		t.Errorf("doctor reported %+v although this host does not fragment, want no hints", hints)
	}
}
