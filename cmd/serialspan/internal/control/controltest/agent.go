// Package controltest is an agent in memory, for tests of the control server
// and of the commands. It lists the devices it is given; programs that open one, by
// whatever name, get the one device of a real Publisher.
package controltest

import (
	"context"
	"fmt"
	"io"
	"net/netip"
	"net/url"
	"slices"
	"sync"
	"time"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/bridge/use"
	"github.com/serialspan/serialspan/cmd/serialspan/internal/agent/cluster"
	"github.com/serialspan/serialspan/mesh/identity"
)

// Agent satisfies control.Agent. It is safe for concurrent use; the zero value
// has no devices.
type Agent struct {
	// Serial is what Ports returns; set before it is served.
	Serial []client.SerialPort

	// Open makes the way to the device whenever its port is opened; nil: it echoes.
	Open func() io.ReadWriteCloser
	// NoBreak is why the port sends no breaks; nil: it does.
	NoBreak error
	// Share lets several programs use the device; otherwise the newest has it.
	Share bool
	// History is how many bytes of records the device's node keeps.
	History int
	// Hold is the hold time of the device; 0: the default.
	Hold time.Duration
	// NotReady is why the agent cannot be used yet.
	NotReady error

	mu          sync.Mutex // guards the fields below
	owner       *owner     // nil: no program has opened the device
	refusal     error
	ports       []*Port
	devices     []client.Device
	attachments []client.Attachment
	requests    []client.AttachmentSpec
	signals     [][]string
	reported    int
	changes     cluster.Changes
}

// ID returns a NodeID that is the same in every run.
func ID(n byte) identity.NodeID {
	return identity.FromSeed([32]byte{n}).ID()
}

// AddDevice publishes a device.
func (a *Agent) AddDevice(device client.Device) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.devices = append(a.devices, device)
	a.changes.Notify()
}

// Watch signals what AddDevice adds.
func (a *Agent) Watch() (changes <-chan struct{}, stop func()) {
	return a.changes.Watch()
}

// Requests returns what Attach was asked for so far.
func (a *Agent) Requests() []client.AttachmentSpec {
	a.mu.Lock()
	defer a.mu.Unlock()
	return append([]client.AttachmentSpec(nil), a.requests...)
}

// Status is that of a node called server.
func (a *Agent) Status() client.Status {
	return client.Status{
		Version: "1.2.3", Node: "server", ID: ID(1), MeshAddress: netip.MustParseAddr("fd00::1"), Cluster: "0123-4567-89ab-cdef",
		Epoch: 3, Uptime: client.Seconds(90 * time.Second), Listen: "192.0.2.1:51821", Members: 2,
		Counters: map[string]uint64{"junk_datagrams": 7},
	}
}

// Nodes are the node itself and another.
func (a *Agent) Nodes() []client.Node {
	return []client.Node{
		{Name: "garage", ID: ID(2), State: client.NodeAlive, Path: "direct", Endpoint: "192.0.2.2:51821", RTT: 1.25, Lost: client.Loss{To: 5, From: 2}, Skew: new(client.Seconds(-3600 * time.Second)), Version: "1.2.3", Heard: new(client.Seconds(time.Second))},
		{Name: "server", ID: ID(1), State: client.NodeAlive, Version: "1.2.3", Self: true},
	}
}

// Devices returns what AddDevice was given.
func (a *Agent) Devices() []client.Device {
	a.mu.Lock()
	defer a.mu.Unlock()
	return append([]client.Device(nil), a.devices...)
}

// Gateways returns none.
func (a *Agent) Gateways(context.Context) ([]client.Gateway, error) { return nil, nil }

// Ports returns Serial.
func (a *Agent) Ports() []client.SerialPort { return a.Serial }

// Publish publishes one of Serial, under the name that is asked for.
func (a *Agent) Publish(_ context.Context, request client.PublishRequest) (client.SerialPort, error) {
	for _, port := range a.Serial {
		if port.Path == request.Port {
			port.Device, port.By = request.Name, client.ByCommand
			return port, nil
		}
	}
	return client.SerialPort{}, client.Errorf(client.NotFound, "", "publish %q: no such port", request.Port)
}

// Unpublish finds one of Serial.
func (a *Agent) Unpublish(_ context.Context, port string) (client.SerialPort, error) {
	for _, one := range a.Serial {
		if one.Path == port || one.Device == port {
			return one, nil
		}
	}
	return client.SerialPort{}, client.Errorf(client.NotFound, "", "unpublish %q: no such port", port)
}

// IsStarting returns false.
func (a *Agent) IsStarting() bool { return false }

// AwaitStart returns at once.
func (a *Agent) AwaitStart(context.Context) {}

// AwaitDevice returns at once.
func (a *Agent) AwaitDevice(context.Context, string) {}

// AskNodes does nothing: all nodes answer.
func (a *Agent) AskNodes(context.Context) {}

// FollowNodes does nothing either.
func (a *Agent) FollowNodes(context.Context) {}

// Attachments returns what Attach made.
func (a *Agent) Attachments() []client.Attachment {
	a.mu.Lock()
	defer a.mu.Unlock()
	return append([]client.Attachment(nil), a.attachments...)
}

// Sessions is one session.
func (a *Agent) Sessions() []client.Session {
	return []client.Session{{
		ID: "00112233445566778899aabbccddeeff", Device: "garage-zwave", Role: "consumer", Peer: "garage", PeerID: ID(2),
		State: "open", Line: "115200n81", Since: client.Seconds(5 * time.Second), Sent: 12, Received: 3456,
		Kind: client.KindPTY, RTT: 12.5, Resumed: 2, Gaps: 1, Lost: 7,
	}}
}

// ESPHome has two devices, of which one is offered.
func (a *Agent) ESPHome() client.ESPHomeAnswer {
	const key = "YWFhYWFhYWFhYWFhYWFhYWFhYWFhYWFhYWFhYWFhYWE="
	return client.ESPHomeAnswer{API: client.Version, Key: key, Devices: []client.ESPHomeDevice{
		{
			Device: "garage-zwave", State: client.ESPHomeOffered, Kind: "zwave", Title: "garage-zwave", Host: "serialspan-1a2b3c", MAC: "02:00:00:1a:2b:3c",
			Port: 6060, Addresses: []string{"192.0.2.5:6060"}, URL: "esphome://192.0.2.5:6060?key=" + url.QueryEscape(key), Network: "c0ffee01",
			Clients: []string{"zwave-js (192.0.2.7)"},
		},
		{
			Device: "attic-meter", State: client.ESPHomeSilent, Why: "server offers it; this agent takes over when that one ends",
		},
	}}
}

// Events are that a node came and that its device was unplugged.
func (a *Agent) Events(after uint64) []client.Event {
	all := []client.Event{
		{Number: 1, Ago: client.Seconds(time.Minute), Kind: client.EventJoined, Node: "garage", Text: "garage is online"},
		{Number: 2, Ago: client.Seconds(time.Second), Kind: client.EventUnplugged, Node: "garage", Device: "garage-zwave", Text: "garage-zwave was unplugged from garage", Wrong: true, Times: 2},
	}
	return all[min(after, 2):]
}

// Traffic is that of each device.
func (a *Agent) Traffic() map[string]client.Traffic {
	all := map[string]client.Traffic{}
	for _, d := range a.Devices() {
		all[d.Name] = client.Traffic{FromDevice: 3456, ToDevice: 12, Gaps: 1, Lost: 7}
	}
	return all
}

// Ready returns NotReady.
func (a *Agent) Ready() error { return a.NotReady }

// IsHeardByPeers implements web.Agent.
func (a *Agent) IsHeardByPeers(context.Context, identity.NodeID) bool { return false }

// FormerIdentity implements web.Agent.
func (a *Agent) FormerIdentity() identity.NodeID { return identity.NodeID{} }

// RecordRepair implements web.Agent.
func (a *Agent) RecordRepair(_, _, _ string) {}

// Report knows the last of the events.
func (a *Agent) Report(_ context.Context, device string) (client.DeviceReport, error) {
	found, err := a.Resolve(device)
	return client.DeviceReport{API: client.Version, Device: found.Device.Name, Node: found.Device.Node, Events: a.Events(1)}, err
}

// FollowReport is Report.
func (a *Agent) FollowReport(ctx context.Context, device string) (client.DeviceReport, error) {
	return a.Report(ctx, device)
}

// Timeline is Report.
func (a *Agent) Timeline(ctx context.Context, device string) (client.DeviceReport, error) {
	return a.Report(ctx, device)
}

// AddIncident does nothing.
func (a *Agent) AddIncident(context.Context, use.Incident) {}

// Reports has one for each device.
func (a *Agent) Reports(context.Context) map[identity.NodeID][]client.DeviceReport {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.reported++
	all := map[identity.NodeID][]client.DeviceReport{}
	for _, d := range a.devices {
		all[d.NodeID] = append(all[d.NodeID], client.DeviceReport{API: client.Version, Device: d.Name, Node: d.Node})
	}
	return all
}

// Reported returns how often Reports was called.
func (a *Agent) Reported() int {
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.reported
}

// Resolve finds a device by its name.
func (a *Agent) Resolve(name string) (client.Resolution, error) {
	for _, d := range a.Devices() {
		if name == d.Name || name == d.Name+"@"+d.Node {
			return client.Resolution{Query: name, Device: d}, nil
		}
	}
	return client.Resolution{}, client.Errorf(client.NotFound, "\"serialspan devices\" lists what there is", "resolve %q: no such device", name)
}

// Accept finds a device as Resolve does.
func (a *Agent) Accept(name string) (client.Resolution, error) { return a.Resolve(name) }

// Connect does nothing.
func (a *Agent) Connect(context.Context, string) error { return nil }

// AcceptBoard finds the recorded board.
func (a *Agent) AcceptBoard() (bool, error) { return false, nil }

// TakeIdentityBack has nothing to take back.
func (a *Agent) TakeIdentityBack(context.Context) (identity.NodeID, error) {
	return identity.NodeID{}, nil
}

// Separate refuses, since this agent is no copy.
func (a *Agent) Separate(client.SeparateRequest) (client.SeparateAnswer, error) {
	return client.SeparateAnswer{}, client.Errorf(client.Refused, "run it on the copy", "separate: nothing shows that this host is a copy")
}

// Ping knows the members that Nodes lists.
func (a *Agent) Ping(_ context.Context, node string) (client.Pong, error) {
	for _, n := range a.Nodes() {
		if n.Name == node {
			return client.Pong{Node: n.Name, ID: n.ID, RTT: 1.25, Skew: client.Seconds(-3600 * time.Second), Path: "direct", Endpoint: n.Endpoint, Lost: n.Lost}, nil
		}
	}
	return client.Pong{}, client.Errorf(client.NotFound, "\"serialspan nodes\" lists them", "ping %q: no such member", node)
}

// PathSizes knows a path on which all datagrams get through.
func (a *Agent) PathSizes(context.Context) []client.PathSize {
	return []client.PathSize{{
		Node: "garage", ID: ID(2), Path: "direct", Endpoint: "192.0.2.2:51821", Data: 1296, Full: 1408, There: 1408, Back: 1408, Headers: 28, MTU: 1500,
		Seen: netip.MustParseAddrPort("198.51.100.7:4711"), Translated: true,
	}}
}

// Signal knows what reset=none means: nothing.
func (a *Agent) Signal(_ context.Context, device string, words []string) (note string, err error) {
	if _, err := a.Resolve(device); err != nil {
		return "", err
	}
	if len(words) == 1 && words[0] == "reset=none" {
		return "", client.Errorf(client.NotFound, "", "reset device %q: no such recipe", device)
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	a.signals = append(a.signals, append([]string{device}, words...))
	if words[0] == "reset=replug" {
		note = "its power stayed on"
	}
	return note, nil
}

// Signals returns what Signal was asked for so far: each the device and words.
func (a *Agent) Signals() [][]string {
	a.mu.Lock()
	defer a.mu.Unlock()
	return append([][]string(nil), a.signals...)
}

// Invite makes an invitation that nobody takes.
func (a *Agent) Invite() (client.Invitation, error) {
	return client.Invitation{Code: "ssi1example", Addresses: []string{"192.168.1.5:51821"}, Lifetime: client.Seconds(15 * time.Minute)}, nil
}

// RotateSecret makes key 2.
func (a *Agent) RotateSecret(context.Context, client.RotateRequest) (uint32, error) { return 2, nil }

// RemoveNode knows the members that Nodes lists.
func (a *Agent) RemoveNode(_ context.Context, node string) (client.Removal, error) {
	for _, n := range a.Nodes() {
		if n.ID.Matches(node, n.Name) && !n.Self {
			return client.Removal{Node: n.Name, ID: n.ID, RotateSecret: true, Notes: []string{"rotate the secret"}}, nil
		}
	}
	return client.Removal{}, client.Errorf(client.NotFound, "\"serialspan nodes\" lists them", "remove %q: no such member", node)
}

// Attach makes an attachment a1, a2 and so on.
func (a *Agent) Attach(_ context.Context, spec client.AttachmentSpec) (client.Attachment, error) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.requests = append(a.requests, spec)
	made := client.Attachment{ID: fmt.Sprintf("a%d", len(a.requests)), Device: spec.Device, Kind: spec.Kind(), Where: spec.Where(), State: client.AttachmentReady}
	a.attachments = append(a.attachments, made)
	return made, nil
}

// Detach removes an attachment.
func (a *Agent) Detach(_ context.Context, id string) error {
	a.mu.Lock()
	defer a.mu.Unlock()
	if i := slices.IndexFunc(a.attachments, func(x client.Attachment) bool { return x.ID == id }); i >= 0 {
		a.attachments = slices.Delete(a.attachments, i, i+1)
		return nil
	}
	return client.Errorf(client.NotFound, "", "detach %q: no such attachment", id)
}

func newEcho() echo {
	reader, writer := io.Pipe()
	return echo{reader, writer}
}

type echo struct {
	*io.PipeReader
	writer *io.PipeWriter
}

func (e echo) Write(p []byte) (int, error) { return e.writer.Write(p) }

func (e echo) Close() error {
	e.writer.CloseWithError(io.ErrClosedPipe)
	return e.PipeReader.Close()
}
