package clusters

import (
	"maps"
	"path/filepath"
	"testing"
	"time"

	"github.com/serialspan/serialspan/tests/internal/lab"
)

// ThreeHosts is the cluster that most tests use. The edge owns the device and the consumer uses it. Both join
// through the third host.
type ThreeHosts struct {
	Secret                string
	Rule                  lab.Settings // extra settings for the device's rule
	Offers                lab.Settings // the consumer's esphome section; may be nil
	Network               *lab.Network
	Edge, Consumer, Third *lab.Agent
}

// NewThreeHosts starts the agents with a device at path and returns when the
// consumer can use it.
func NewThreeHosts(t *testing.T, device, path string) *ThreeHosts {
	t.Helper()
	c := &ThreeHosts{Network: lab.NewNetwork(t, "edge", "consumer", "third"), Secret: lab.NewSecret(t)}
	c.Start(t, device, path)
	return c
}

// Start is like NewThreeHosts, for a cluster whose Network, Secret and settings the caller has set.
func (c *ThreeHosts) Start(t *testing.T, device, path string) {
	t.Helper()
	third := c.Network.Host("third")
	join := lab.Settings{"join": []string{third.Addr.String()}}
	c.Third = lab.StartAgent(t, third, "third", c.Secret, nil)
	devices := lab.Device(device, path)
	maps.Copy(devices["rules"].([]lab.Settings)[0], c.Rule)
	c.Edge = lab.StartAgent(t, c.Network.Host("edge"), "edge", c.Secret, lab.Settings{"cluster": join, "devices": devices})
	c.Consumer = lab.StartAgent(t, c.Network.Host("consumer"), "consumer", c.Secret, WithOffers(join, c.Offers))
	took := c.Consumer.WaitDevice(device)
	t.Logf("device usable on the consumer %v after its control socket answered", took.Round(time.Millisecond))
}

// WithOffers returns agent settings with a cluster section and an optional esphome section.
func WithOffers(cluster, esphome lab.Settings) lab.Settings {
	all := lab.Settings{"cluster": cluster}
	if esphome != nil {
		all["esphome"] = esphome
	}
	return all
}

// AttachPTY attaches the device on the consumer and returns the link.
func (c *ThreeHosts) AttachPTY(t *testing.T, device string) string {
	t.Helper()
	link := filepath.Join(c.Consumer.Dir, "stick")
	c.Consumer.MustRun("attach", device, "--pty", link)
	return link
}

// AttachTCP attaches the device on the consumer and returns the address there.
func (c *ThreeHosts) AttachTCP(t *testing.T, device string) string {
	t.Helper()
	const address = "127.0.0.1:6639"
	c.Consumer.MustRun("attach", device, "--tcp", address)
	return address
}
