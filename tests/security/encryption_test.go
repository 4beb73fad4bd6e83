package security

import (
	"encoding/base64"
	"net"
	"net/netip"
	"testing"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/tests/internal/lab"
	"github.com/serialspan/serialspan/tests/internal/sniff"
	"github.com/serialspan/serialspan/tests/wait"
)

// TestNothingInClear captures the traffic of real agents from before they start until they have stopped. It
// must contain no device data, device name, host name, label, NodeID, key, cluster secret or invitation.
//
// In each part, the network leaves the agents only the path under test, and the capture must contain that
// path's traffic. The last two parts are controls: the same search must find what docs/security.md says is
// not encrypted.
func TestNothingInClear(t *testing.T) {
	t.Parallel()
	t.Run("direct", captureDirect)
	t.Run("relay", captureRelay)
	t.Run("WebSocket", captureWebSocket)
	t.Run("KubeSpan", captureKubeSpan)
	t.Run("discovery", captureDiscovery)
	t.Run("invitation", captureInvitation)
	t.Run("control with plain TCP", capturePlainTCP)
	t.Run("control with ESPHome announcement", captureAnnouncement)
}

// These are the first bytes of datagrams. Packages tunnel and join in mesh/internal define them.
const (
	wireGuardDataPrefix = "\x04\x00\x00\x00"
	joinRequestPrefix   = "\x05"
	joinResponsePrefix  = "\x06"
	kubeSpanDataPrefix  = "\x09"
)

var (
	beaconIPv4Group = netip.MustParseAddr("239.255.83.83")
	mdnsIPv4Group   = netip.MustParseAddr("224.0.0.251")
)

// captureDirect captures two hosts that reach each other directly over UDP.
func captureDirect(t *testing.T) {
	c := newTappedCluster(t, lab.NewNetwork(t, "owner", "consumer"))
	c.startOwner(lab.Settings{})
	consumer := c.start("consumer", c.joining("owner"))

	c.useDevice(consumer, "direct")
	c.wantTransfer(c.eth0["owner"], sniff.Datagram, wireGuardDataPrefix, c.addr("owner"), c.addr("consumer"))
	c.wantNothingReadable()
}

// captureRelay captures two hosts that can reach each other only through a relay.
func captureRelay(t *testing.T) {
	c := newTappedCluster(t, lab.NewNetwork(t, "owner", "consumer", "relay"))
	c.network.Block(t, c.addr("owner"), c.addr("consumer"))
	relay := c.start("relay", lab.Settings{})
	c.startOwner(c.joining("relay"))
	consumer := c.start("consumer", c.joining("relay"))

	c.useDevice(consumer, "via "+relay.Name)
	c.wantTransfer(c.eth0["relay"], sniff.Datagram, wireGuardDataPrefix, c.addr("relay"), c.addr("owner"))
	c.wantTransfer(c.eth0["relay"], sniff.Datagram, wireGuardDataPrefix, c.addr("relay"), c.addr("consumer"))
	c.wantNothingReadable()
}

// captureWebSocket captures a host without UDP, which joins by invitation and then uses the device. The WebSocket
// has no TLS, so the capture sees what a reverse proxy would see.
func captureWebSocket(t *testing.T) {
	c := newTappedCluster(t, lab.NewNetwork(t, "owner", "consumer"))
	c.network.PassOnlyHTTPS(t, c.network.Host("consumer"))
	url := "ws://" + c.addr("owner").String() + ":443/serialspan"
	c.startOwner(lab.Settings{"mesh": lab.Settings{"websocket": lab.Settings{"listen": ":443", "url": url}}})

	secretFile := c.invite("consumer", sniff.Frame)
	consumer := c.start("consumer", lab.Settings{"cluster": lab.Settings{"secret_file": secretFile, "join": []string{url}}})

	// The client's frames begin with WireGuard's header only if they were unmasked correctly.
	c.useDevice(consumer, "websocket")
	c.wantTransfer(c.eth0["owner"], sniff.Frame, wireGuardDataPrefix, c.addr("owner"), c.addr("consumer"))
	c.wantNothingReadable()
}

// captureKubeSpan captures two hosts that can use only KubeSpan, where the agents omit their own WireGuard. It
// also captures inside KubeSpan, whose encryption would otherwise hide a leak.
func captureKubeSpan(t *testing.T) {
	c := newTappedCluster(t, lab.NewNetwork(t, "owner", "consumer"))
	span := c.network.AddKubeSpan(t, lab.KubeSpanDefaultMTU, c.network.Host("owner"), c.network.Host("consumer"))
	c.network.BlockUDP(t, lab.MeshPort)
	inside := c.capture("owner", "kubespan")
	c.startOwner(lab.Settings{})
	consumer := c.start("consumer", lab.Settings{})

	c.useDevice(consumer, "kubespan")
	c.wantTransfer(inside, sniff.Datagram, kubeSpanDataPrefix, span.Devices[0].Address, span.Devices[1].Address)
	c.wantNothingReadable()
}

// captureDiscovery captures two hosts without a join address, which find each other with multicast beacons. One of
// them also searches for gateways with mDNS.
func captureDiscovery(t *testing.T) {
	c := newTappedCluster(t, lab.NewLink(t, "owner", "consumer"))
	c.startOwner(lab.Settings{"mesh": lab.Settings{"lan": true}})
	consumer := c.start("consumer", lab.Settings{"mesh": lab.Settings{"lan": true}})

	consumer.WaitDevice(tappedDeviceName)
	c.waitMulticast("owner", beaconIPv4Group, "")
	c.waitMulticast("consumer", beaconIPv4Group, "")

	c.owner.MustRun("ports")
	c.waitMulticast("owner", mdnsIPv4Group, "_iostream")
	c.wantNothingReadable()
}

// captureInvitation captures a host that receives the cluster secret over UDP and then joins with it.
func captureInvitation(t *testing.T) {
	c := newTappedCluster(t, lab.NewNetwork(t, "owner", "guest"))
	c.startOwner(lab.Settings{})

	secretFile := c.invite("guest", sniff.Datagram)
	guest := c.start("guest", lab.Settings{"cluster": lab.Settings{"secret_file": secretFile, "join": []string{c.addr("owner").String()}}})

	guest.WaitDevice(tappedDeviceName)
	c.wantNothingReadable()
}

// capturePlainTCP captures a program that uses the device from a different host, through an exposed TCP
// attachment. The search must find the data in both directions.
func capturePlainTCP(t *testing.T) {
	c := newTappedCluster(t, lab.NewNetwork(t, "owner", "program"))
	c.startOwner(lab.Settings{})
	address := c.addr("owner").String() + ":6639"
	c.owner.MustRun("attach", tappedDeviceName, "--tcp", address, "--expose")

	var program net.Conn
	err := c.network.Host("program").Do(func() (err error) {
		program, err = net.DialTimeout("tcp", address, wait.Limit)
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	defer program.Close()
	c.owner.WaitAttachment(address, client.AttachmentConnected)

	c.transfer(program)
	c.wantTransfer(c.eth0["owner"], sniff.Stream, "", c.addr("owner"), c.addr("program"))
	c.wantOnlyReadable("data to the device", "data from the device")
}

// captureAnnouncement captures a host that offers its device to Home Assistant. The mDNS announcement must reveal
// the device's name, and none of the other values.
func captureAnnouncement(t *testing.T) {
	key := []byte("nobody may read this ESPHome key")

	c := newTappedCluster(t, lab.NewLink(t, "owner"))
	c.private["ESPHome key"] = key
	c.startOwner(lab.Settings{"esphome": lab.Settings{"devices": []string{tappedDeviceName}, "key": base64.StdEncoding.EncodeToString(key)}})

	c.waitMulticast("owner", mdnsIPv4Group, "friendly_name=")
	c.wantOnlyReadable("device name")
}
