package security

import (
	"bytes"
	"encoding/base32"
	"fmt"
	"io"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/mesh/identity"
	"github.com/serialspan/serialspan/tests/internal/lab"
	"github.com/serialspan/serialspan/tests/internal/observe"
	"github.com/serialspan/serialspan/tests/internal/sniff"
	"github.com/serialspan/serialspan/tests/internal/traffic"
	"github.com/serialspan/serialspan/tests/wait"
)

// These values are too long to occur in encrypted data by chance.
const (
	tappedDeviceName = "front-door-lock"
	tappedHostSuffix = "-in-elm-street"
	tappedLabel      = "behind-the-stairs"
	tappedCommand    = "unlock code 4711"
	tappedResponse   = "the door is open"
)

// tappedBytes is the amount of device data in each direction. It is several times the agents' other traffic,
// so a capture that missed the data cannot reach it.
const tappedBytes = 64 << 10

// tappedCluster is a cluster with one device, whose traffic TestNothingInClear captures.
type tappedCluster struct {
	t          *testing.T
	network    *lab.Network
	secretFile string
	device     *lab.TTY
	owner      *lab.Agent
	agents     []*lab.Agent

	captures []*sniff.Capture
	eth0     map[string]*sniff.Capture // by host
	private  map[string][]byte         // the values to search for, by description
}

func newTappedCluster(t *testing.T, network *lab.Network) *tappedCluster {
	t.Helper()
	c := &tappedCluster{t: t, network: network, secretFile: lab.NewSecret(t), device: lab.NewTTY(t), eth0: map[string]*sniff.Capture{}}
	c.private = map[string][]byte{
		"data to the device":   []byte(tappedCommand),
		"data from the device": []byte(tappedResponse),
		"device name":          []byte(tappedDeviceName),
		"host name":            []byte(tappedHostSuffix),
		"label":                []byte(tappedLabel),
	}

	secret, err := identity.ReadSecretFile(c.secretFile)
	if err != nil {
		t.Fatal(err)
	}
	c.private["cluster ID"] = secret.Cluster[:]
	c.private["cluster secret"] = []byte(secret.Text())
	c.private["cluster secret's key"] = c.decodeToken(secret.Text())[20:52] // see Secret.Text
	for name, key := range map[string][32]byte{
		"join key": secret.JoinKey(), "gossip key": secret.GossipKey(), "beacon key": secret.BeaconKey(), "hand-over key": secret.HandOverKey(),
	} {
		c.private[name] = key[:]
	}
	return c
}

// decodeToken returns the bytes of a secret or an invitation, which follow a prefix of four characters.
func (c *tappedCluster) decodeToken(text string) []byte {
	c.t.Helper()
	raw, err := base32.StdEncoding.WithPadding(base32.NoPadding).DecodeString(strings.ToUpper(text[4:]))
	if err != nil {
		c.t.Fatalf("decode %s: %v", text, err)
	}
	return raw
}

func (c *tappedCluster) addr(host string) netip.Addr { return c.network.Host(host).Addr }

// joining returns the settings of an agent that joins through a host.
func (c *tappedCluster) joining(host string) lab.Settings {
	return lab.Settings{"cluster": lab.Settings{"join": []string{c.addr(host).String()}}}
}

// capture adds an interface to the search.
func (c *tappedCluster) capture(host, device string) *sniff.Capture {
	c.t.Helper()
	capture := sniff.Start(c.t, c.network.Host(host), device)
	c.captures = append(c.captures, capture)
	return capture
}

// captureHost starts the capture of a host's eth0, unless it is already running.
func (c *tappedCluster) captureHost(host string) {
	c.t.Helper()
	if c.eth0[host] == nil {
		c.eth0[host] = c.capture(host, "eth0")
	}
}

// start captures a host's traffic, starts its agent, and adds the agent's identity to the private values.
func (c *tappedCluster) start(host string, settings lab.Settings) *lab.Agent {
	c.t.Helper()
	c.captureHost(host)

	settings["node"] = lab.Settings{"labels": lab.Settings{"zone": tappedLabel}}
	agent := lab.StartAgent(c.t, c.network.Host(host), host+tappedHostSuffix, c.secretFile, settings)
	c.agents = append(c.agents, agent)

	file, err := os.ReadFile(filepath.Join(agent.Dir, "state", "identity"))
	if err != nil {
		c.t.Fatal(err)
	}
	self, _, err := identity.ParseFile(file, "")
	if err != nil {
		c.t.Fatal(err)
	}
	id := self.ID()
	c.private["NodeID of "+host] = id[:]
	c.private["private key of "+host] = self.Private().Seed()
	return agent
}

// startOwner starts the agent that has the device, on the host "owner".
func (c *tappedCluster) startOwner(settings lab.Settings) {
	c.t.Helper()
	settings["devices"] = lab.Device(tappedDeviceName, c.device.Path)
	c.owner = c.start("owner", settings)
	c.owner.WaitDevice(tappedDeviceName)
}

// invite runs the command that the owner's "invite" prints on a host, and returns the secret file that the
// command writes. The capture must contain the handshake, in packets of the given kind.
func (c *tappedCluster) invite(host string, kind sniff.Kind) (secretFile string) {
	c.t.Helper()
	c.captureHost(host)

	_, command, _ := strings.Cut(c.owner.MustRun("invite"), "  serialspan ")
	command, _, _ = strings.Cut(command, "\n")
	token, err := identity.ParseInvitation(command)
	if err != nil {
		c.t.Fatalf("find the token in %q: %v", command, err)
	}
	joinKey := token.Key.JoinKey()
	c.private["invitation"] = []byte(token.Text())
	c.private["invitation's key"] = c.decodeToken(token.Text())[1:17] // see identity.Invitation
	c.private["invitation's join key"] = joinKey[:]

	dir := c.t.TempDir()
	args := append(strings.Fields(command), "--dir", dir, "--name", host+tappedHostSuffix)
	out, err := c.network.Host(host).Command(c.t.Context(), lab.Program(c.t), args...).CombinedOutput()
	if err != nil {
		c.t.Fatalf("serialspan %s: %v\n%s", command, err, out)
	}

	request := capturedBytes(c.eth0[host], kind, joinRequestPrefix, c.addr(host), c.addr("owner"))
	response := capturedBytes(c.eth0[host], kind, joinResponsePrefix, c.addr("owner"), c.addr(host))
	if request == 0 || response == 0 {
		c.t.Errorf("captured %d bytes of join requests and %d of responses, want both", request, response)
	}
	return filepath.Join(dir, "cluster.secret")
}

// useDevice waits until both agents report the path, and then transfers data through a PTY on the consumer.
func (c *tappedCluster) useDevice(consumer *lab.Agent, path string) {
	c.t.Helper()
	consumer.WaitDevice(tappedDeviceName)
	link := filepath.Join(consumer.Dir, "lock")
	consumer.MustRun("attach", tappedDeviceName, "--pty", link)
	program := lab.OpenTTY(c.t, link)
	consumer.WaitAttachment(link, client.AttachmentConnected)

	observe.WaitPath(c.t, consumer, c.owner.Name, path)
	observe.WaitPath(c.t, c.owner, consumer.Name, path)
	c.transfer(program)
}

// transfer sends tappedBytes of commands to the device, and as many bytes of responses back. It begins with a
// single command, because the mesh treats small packets differently.
func (c *tappedCluster) transfer(program lab.End) {
	c.t.Helper()
	c.deliver(program, c.device, tappedCommand)
	c.deliver(c.device, program, tappedResponse)

	const chunk = 2048 // fits into a PTY's buffer
	for range tappedBytes / chunk {
		c.deliver(program, c.device, strings.Repeat(tappedCommand, chunk/len(tappedCommand)))
		c.deliver(c.device, program, strings.Repeat(tappedResponse, chunk/len(tappedResponse)))
	}
}

// deliver writes text to one end, and checks that the other end reads it.
func (c *tappedCluster) deliver(from, to lab.End, text string) {
	c.t.Helper()
	traffic.SendText(c.t, from, text)

	_ = to.SetDeadline(time.Now().Add(wait.Limit))
	got := make([]byte, len(text))
	if n, err := io.ReadFull(to, got); err != nil || string(got) != text {
		c.t.Fatalf("read %q with error %v, want %q", got[:n], err, text)
	}
}

// capturedBytes adds up the payloads of one kind and direction that begin with prefix.
func capturedBytes(capture *sniff.Capture, kind sniff.Kind, prefix string, from, to netip.Addr) (total int) {
	for _, p := range capture.Contents() {
		hasDirection := p.From.Addr() == from && p.To.Addr() == to
		if hasDirection && p.Kind == kind && bytes.HasPrefix(p.Payload, []byte(prefix)) {
			total += len(p.Payload)
		}
	}
	return total
}

// wantTransfer checks that a capture has seen the transfer in both directions between two addresses.
func (c *tappedCluster) wantTransfer(capture *sniff.Capture, kind sniff.Kind, prefix string, a, b netip.Addr) {
	c.t.Helper()
	there := capturedBytes(capture, kind, prefix, a, b)
	back := capturedBytes(capture, kind, prefix, b, a)

	c.t.Logf("%s has %d bytes in %ss from %v to %v, and %d back", capture.Name, there, kind, a, b, back)
	if min(there, back) < tappedBytes {
		c.t.Errorf("%s has only %d bytes in one direction, want at least %d", capture.Name, min(there, back), tappedBytes)
	}
}

// waitMulticast waits until a host has sent a datagram to a group. The datagram must contain text.
func (c *tappedCluster) waitMulticast(host string, group netip.Addr, text string) {
	c.t.Helper()
	matches := func(p sniff.Packet) bool {
		return p.From.Addr() == c.addr(host) && p.To.Addr() == group && bytes.Contains(p.Payload, []byte(text))
	}
	wait.Until(c.t, fmt.Sprintf("a datagram from %s to %v", host, group), func() bool {
		return slices.ContainsFunc(c.eth0[host].Packets(), matches)
	})
}

// wantNothingReadable stops the agents, and checks that the captures contain no private value.
func (c *tappedCluster) wantNothingReadable() {
	c.t.Helper()
	c.wantOnlyReadable()
}

// wantOnlyReadable stops the agents, and checks that the captures contain exactly the named private values.
func (c *tappedCluster) wantOnlyReadable(names ...string) {
	c.t.Helper()
	for _, agent := range slices.Backward(c.agents) {
		agent.Stop()
	}

	var all []sniff.Packet
	for _, capture := range c.captures {
		all = append(all, capture.Contents()...)
	}
	c.t.Logf("searching %d packets, streams and frames for %d values", len(all), len(c.private))

	found := map[string]bool{}
	for name, value := range c.private {
		packet, isReadable := sniff.Find(all, value)
		found[name] = isReadable
		if isReadable && !slices.Contains(names, name) {
			c.t.Errorf("the %s is readable in a %v", name, packet)
		}
	}

	for _, name := range names {
		if !found[name] {
			c.t.Errorf("the search did not find the %s, which was sent unencrypted", name)
		}
	}
}
