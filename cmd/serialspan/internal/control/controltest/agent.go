// Package controltest provides a fake in-memory agent for testing the control server and the commands. The agent
// lists the devices that a test adds. Opening any device name connects to a single device that is served by a real
// Publisher.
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
	"github.com/serialspan/serialspan/registry"
)

// Agent satisfies control.Agent. It is safe for concurrent use; the zero value
// has no devices.
type Agent struct {
	// Serial is the list that Ports returns. Set it before starting the control server.
	Serial []client.SerialPort

	// Open is called whenever the port is opened, and returns the stream to the device. If it is nil, the device
	// echoes.
	Open func() io.ReadWriteCloser
	// NoBreak is the error that the port's SetBreak returns. If it is nil, breaks succeed.
	NoBreak error
	// Share lets several programs use the device at once. Otherwise, the newest program takes it over.
	Share bool
	// History is the size of the owner's history buffer in bytes.
	History int
	// Hold is the device's hold time. Zero selects the default.
	Hold time.Duration
	// NotReady is the error that Ready returns.
	NotReady error

	mu          sync.Mutex // guards the fields below
	owner       *owner     // nil until the first call to Uses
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

// Watch returns a channel that is signalled when AddDevice adds a device.
func (a *Agent) Watch() (changes <-chan struct{}, stop func()) {
	return a.changes.Watch()
}

// Requests returns the specs that have been passed to Attach.
func (a *Agent) Requests() []client.AttachmentSpec {
	a.mu.Lock()
	defer a.mu.Unlock()
	return append([]client.AttachmentSpec(nil), a.requests...)
}

// Status returns a fixed status for a host named "server".
func (a *Agent) Status() client.Status {
	return client.Status{
		Version: "1.2.3", Node: "server", ID: ID(1), MeshAddress: netip.MustParseAddr("fd00::1"), Cluster: "0123-4567-89ab-cdef",
		Epoch: 3, Uptime: client.Seconds(90 * time.Second), Listen: "192.0.2.1:51821", Members: 2,
		Counters: map[string]uint64{"junk_datagrams": 7},
	}
}

// Nodes returns two fixed members: "garage" and the local host, "server".
func (a *Agent) Nodes() []client.Node {
	return []client.Node{
		{
			Name:     "garage",
			ID:       ID(2),
			State:    client.NodeAlive,
			Path:     "direct",
			Endpoint: "192.0.2.2:51821",
			RTT:      1.25,
			Lost:     client.Loss{To: 5, From: 2},
			Skew:     new(client.Seconds(-3600 * time.Second)),
			Version:  "1.2.3",
			Heard:    new(client.Seconds(time.Second)),
		},
		{Name: "server", ID: ID(1), State: client.NodeAlive, Version: "1.2.3", Self: true},
	}
}

// Devices returns the devices that were added with AddDevice.
func (a *Agent) Devices() []client.Device {
	a.mu.Lock()
	defer a.mu.Unlock()
	return append([]client.Device(nil), a.devices...)
}

// Gateways returns an empty list.
func (a *Agent) Gateways(context.Context) ([]client.Gateway, error) { return nil, nil }

// Declare does nothing.
func (a *Agent) Declare(client.DeclareRequest) error { return nil }

// Ports returns Serial.
func (a *Agent) Ports() []client.SerialPort { return a.Serial }

// Publish looks up the port in Serial and returns a copy with the requested device name.
func (a *Agent) Publish(_ context.Context, request client.PublishRequest) (client.SerialPort, error) {
	for _, port := range a.Serial {
		if port.Path == request.Port {
			port.Device, port.By = request.Name, client.ByCommand
			return port, nil
		}
	}
	return client.SerialPort{}, client.Errorf(client.NotFound, "", "publish %q: no such port", request.Port)
}

// Unpublish returns the port in Serial that has the given path or device name. It changes nothing.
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

// AskNodes does nothing, because the fake members are always reachable.
func (a *Agent) AskNodes(context.Context) {}

// FollowNodes does nothing.
func (a *Agent) FollowNodes(context.Context) {}

// Attachments returns the current attachments.
func (a *Agent) Attachments() []client.Attachment {
	a.mu.Lock()
	defer a.mu.Unlock()
	return append([]client.Attachment(nil), a.attachments...)
}

// Sessions returns one fixed session.
func (a *Agent) Sessions() []client.Session {
	return []client.Session{{
		ID: "00112233445566778899aabbccddeeff", Device: "garage-zwave", Role: "consumer", Peer: "garage", PeerID: ID(2),
		State: "open", Line: "115200n81", Since: client.Seconds(5 * time.Second), Sent: 12, Received: 3456,
		Kind: client.KindPTY, RTT: 12.5, Resumed: 2, Gaps: 1, Lost: 7,
	}}
}

// DeviceOf returns the first device with this NAME or NAME@NODEID.
func (a *Agent) DeviceOf(query string) (registry.Status, error) {
	for _, d := range a.Devices() {
		if query == d.Name || query == d.Name+"@"+d.NodeID.String() {
			return registry.Status{Owner: d.NodeID, Device: d.Device}, nil
		}
	}
	return registry.Status{}, &registry.NotFoundError{Query: query}
}

// Offer returns the first device of ESPHome under the requested name.
func (a *Agent) Offer(_ context.Context, request client.OfferRequest) (client.OfferAnswer, error) {
	all := a.ESPHome()
	d := all.Devices[0]
	d.Device = request.Device
	attachment := client.Attachment{ID: "esphome:" + d.Device, Device: d.Device, Kind: client.KindESPHome, Where: ":6060", Origin: client.OriginCommand}
	return client.OfferAnswer{API: client.Version, Attachment: attachment, ESPHome: d, Key: all.Key}, nil
}

// ESPHome returns two fixed devices, of which this agent offers one.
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

// Events returns the events numbered higher than after. There are two fixed events: a member joins, and its device
// is unplugged.
func (a *Agent) Events(after uint64) []client.Event {
	all := []client.Event{
		{Number: 1, Ago: client.Seconds(time.Minute), Kind: client.EventJoined, Node: "garage", Text: "garage is online"},
		{
			Number: 2,
			Ago:    client.Seconds(time.Second),
			Kind:   client.EventUnplugged,
			Node:   "garage",
			Device: "garage-zwave",
			Text:   "garage-zwave was unplugged from garage",
			Wrong:  true,
			Times:  2,
		},
	}
	return all[min(after, 2):]
}

// Traffic returns the same fixed counters for every device.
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

// Report returns a report for the device that contains only the last event from Events.
func (a *Agent) Report(_ context.Context, device string) (client.DeviceReport, error) {
	found, err := a.Resolve(device)
	return client.DeviceReport{API: client.Version, Device: found.Device.Name, Node: found.Device.Node, Events: a.Events(1)}, err
}

// FollowReport returns the same result as Report.
func (a *Agent) FollowReport(ctx context.Context, device string) (client.DeviceReport, error) {
	return a.Report(ctx, device)
}

// Timeline returns the same result as Report.
func (a *Agent) Timeline(ctx context.Context, device string) (client.DeviceReport, error) {
	return a.Report(ctx, device)
}

// AddIncident does nothing.
func (a *Agent) AddIncident(context.Context, use.Incident) {}

// Reports returns a minimal report for each device, grouped by owner.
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

// AcceptBoard always reports that the hardware has not changed.
func (a *Agent) AcceptBoard() (bool, error) { return false, nil }

// TakeIdentityBack returns the zero NodeID, because this agent has no former identity.
func (a *Agent) TakeIdentityBack(context.Context) (identity.NodeID, error) {
	return identity.NodeID{}, nil
}

// Separate always fails, because this agent is not a clone.
func (a *Agent) Separate(client.SeparateRequest) (client.SeparateAnswer, error) {
	return client.SeparateAnswer{}, client.Errorf(client.Refused, "run it on the copy", "separate: nothing shows that this host is a copy")
}

// Ping returns a fixed result for a member that Nodes lists, and NotFound for any other name.
func (a *Agent) Ping(_ context.Context, node string) (client.Pong, error) {
	for _, n := range a.Nodes() {
		if n.Name == node {
			return client.Pong{
				Node:     n.Name,
				ID:       n.ID,
				RTT:      1.25,
				Skew:     client.Seconds(-3600 * time.Second),
				Path:     "direct",
				Endpoint: n.Endpoint,
				Lost:     n.Lost,
			}, nil
		}
	}
	return client.Pong{}, client.Errorf(client.NotFound, "\"serialspan nodes\" lists them", "ping %q: no such member", node)
}

// PathSizes returns one fixed path that carries full-size datagrams in both directions.
func (a *Agent) PathSizes(context.Context) []client.PathSize {
	return []client.PathSize{{
		Node: "garage", ID: ID(2), Path: "direct", Endpoint: "192.0.2.2:51821", Data: 1296, Full: 1408, There: 1408, Back: 1408, Headers: 28, MTU: 1500,
		Seen: netip.MustParseAddrPort("198.51.100.7:4711"), Translated: true,
	}}
}

// Signal records the request for Signals. As special cases, "reset=none" fails with NotFound, and "reset=replug"
// returns a note.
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

// Signals returns the successful calls to Signal. Each entry is the device name followed by the arguments.
func (a *Agent) Signals() [][]string {
	a.mu.Lock()
	defer a.mu.Unlock()
	return append([][]string(nil), a.signals...)
}

// Invite returns a fixed dummy invitation.
func (a *Agent) Invite() (client.Invitation, error) {
	return client.Invitation{Code: "ssi1example", Addresses: []string{"192.168.1.5:51821"}, Lifetime: client.Seconds(15 * time.Minute)}, nil
}

// RotateSecret always returns key number 2.
func (a *Agent) RotateSecret(context.Context, client.RotateRequest) (uint32, error) { return 2, nil }

// RemoveNode reports success for a remote member that Nodes lists, and NotFound otherwise. It removes nothing.
func (a *Agent) RemoveNode(_ context.Context, node string) (client.Removal, error) {
	for _, n := range a.Nodes() {
		if n.ID.Matches(node, n.Name) && !n.Self {
			return client.Removal{Node: n.Name, ID: n.ID, RotateSecret: true, Notes: []string{"rotate the secret"}}, nil
		}
	}
	return client.Removal{}, client.Errorf(client.NotFound, "\"serialspan nodes\" lists them", "remove %q: no such member", node)
}

// RemoveNodeKeepingSecret is like RemoveNode, but has a different note.
func (a *Agent) RemoveNodeKeepingSecret(ctx context.Context, node string) (client.Removal, error) {
	removal, err := a.RemoveNode(ctx, node)
	removal.Notes = []string{"the secret is kept"}
	return removal, err
}

// PreviewRemoval finds a host as RemoveNode does, and says that the secret would not be rotated.
func (a *Agent) PreviewRemoval(ctx context.Context, node string, _ bool) (client.RemovalPreview, error) {
	removal, err := a.RemoveNode(ctx, node)
	return client.RemovalPreview{Node: removal.Node, ID: removal.ID, Notes: []string{"the cluster secret will not be rotated"}}, err
}

// Attach records the request and adds an attachment. IDs are assigned in order: a1, a2 and so on.
func (a *Agent) Attach(_ context.Context, spec client.AttachmentSpec) (client.Attachment, error) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.requests = append(a.requests, spec)
	made := client.Attachment{
		ID:     fmt.Sprintf("a%d", len(a.requests)),
		Device: spec.Device,
		Kind:   spec.Kind(),
		Where:  spec.Where(),
		State:  client.AttachmentReady,
		Hangup: spec.Hangup,
	}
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
