package compat

import (
	"fmt"
	"path/filepath"
	"testing"
	"time"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/mesh/problem"
	"github.com/serialspan/serialspan/tests/internal/clusters"
	"github.com/serialspan/serialspan/tests/internal/lab"
	"github.com/serialspan/serialspan/tests/internal/observe"
	"github.com/serialspan/serialspan/tests/internal/traffic"
	"github.com/serialspan/serialspan/tests/wait"
)

// testMembers070 exercises the protocol features added in 0.7.0. The admin runs the binary near, and the other
// hosts run far.
//
// The laptop ignores the admin's removal of barn, but reports that it withholds new secrets from barn, so the
// admin can rotate without --force. More than two old secrets stay valid, so cabin can rejoin through the laptop
// after three rotations.
func testMembers070(t *testing.T, near, far string) {
	b := &clusters.Membership{
		T: t, Network: lab.NewNetwork(t, "third", "barn", "cabin", "laptop"), Dir: t.TempDir(),
		Programs: map[string]string{"third": near, "barn": far, "cabin": far, "laptop": far},
	}
	secret := lab.NewSecretBy(t, near)
	admin := clusters.StartAdminHub(t, b, secret)
	b.Start("barn", secret, nil)
	cabin := b.Start("cabin", secret, nil)
	b.Admins = nil
	laptop := b.Start("laptop", secret, nil)
	for _, a := range []*lab.Agent{admin, cabin, laptop} {
		observe.WaitMembers(t, a, 4)
	}
	cabin.MustRun("ping", "laptop") // only a member that the laptop knows may use an old secret
	cabin.Stop()
	observe.WaitMembers(t, admin, 3)

	admin.MustRun("nodes", "remove", "barn", "--yes")
	for number := uint32(2); number <= 4; number++ {
		admin.MustRun("secret", "rotate")
		clusters.WaitKey(t, b, number, "laptop")
	}
	observe.WaitProblemCode(t, admin, problem.RemovalIncomplete, "laptop")

	admin.Stop()
	cabin.Start()
	clusters.WaitKey(t, b, 4, "cabin")
	observe.WantKey(t, b.Secret("barn"), 1)
}

// testReaderOutage070 cuts off a program that only reads. Since 0.7.0, the owner tells the consumer how long the
// device's data was delayed, and the consumer must record that as an outage. The consumer runs the binary near,
// and the owner runs far.
func testReaderOutage070(t *testing.T, near, far string) {
	const cutLength = 6 * time.Second // long enough to break the stream, but shorter than the pause between pings
	network, secret, meter := lab.NewNetwork(t, "server", "site"), lab.NewSecretBy(t, near), lab.NewTTY(t)
	site := lab.StartAgentBy(t, far, network.Host("site"), "site", secret, lab.Settings{
		"devices": lab.Settings{"rules": []lab.Settings{{"match": lab.Settings{"path": meter.Path}, "name": "meter", "hold": "2m"}}},
	})
	server := lab.StartAgentBy(t, near, network.Host("server"), "server", secret, lab.Settings{
		"cluster": lab.Settings{"join": []string{site.Host().Addr.String()}},
	})
	server.WaitDevice("meter")
	link := filepath.Join(server.Dir, "meter")
	server.MustRun("attach", "meter", "--pty", link)
	app := traffic.OpenAttached(t, server, link)

	mend := network.Cut(t, site.Host(), lab.Drop)
	if _, err := meter.Write([]byte("reading")); err != nil {
		t.Fatal(err)
	}
	time.Sleep(cutLength)
	mend()
	wantText(t, app, "reading")

	wait.For(t, "the outage in the consumer's events", func() error {
		var answer client.EventsAnswer
		if err := askJSON(server, &answer, "events"); err != nil {
			return err
		}
		for _, e := range answer.Events {
			if e.Kind == client.EventOutage && time.Duration(e.Lasted) >= cutLength/2 {
				return nil
			}
		}
		return fmt.Errorf("the events are %+v", answer.Events)
	})
}
