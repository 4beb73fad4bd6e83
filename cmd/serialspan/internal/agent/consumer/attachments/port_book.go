package attachments

import (
	"maps"
	"net"
	"net/netip"
	"slices"
	"strconv"
	"sync"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/cmd/serialspan/internal/agent/consumer/tcpports"
	"github.com/serialspan/serialspan/cmd/serialspan/internal/agent/state"
	"github.com/serialspan/serialspan/cmd/serialspan/internal/control"
	"github.com/serialspan/serialspan/registry"
)

// portsFile stores which device has had each port that a PortBook may choose.
const portsFile = "attachment-ports.json"

// firstPorts has the first port that a PortBook chooses for each kind. It chooses from portsPerKind ports.
var firstPorts = map[client.Kind]uint16{client.KindTCP: 6638, client.KindModbus: 5020}

const portsPerKind = 1000

// reservation is the device that has had a port, and how it was attached there.
type reservation struct {
	tcpports.Holder
	Use      client.Kind `json:"use"`
	ReadOnly bool        `json:"read_only,omitempty"`
}

// PortBook chooses the TCP ports of the web UI's attachments. A port stays reserved for its device after the attachment
// is gone, also if a command or the configuration had chosen it. PortBook also chooses the links of the web UI's PTYs.
//
// It is safe for concurrent use.
type PortBook struct {
	set      *Set
	reserved *state.File[map[uint16]reservation]
	links    linkBook
	choosing sync.Mutex // held by Plan, Attach and AttachAt
}

// OpenPortBook reads the reserved ports.
func OpenPortBook(set *Set) *PortBook {
	const loss = "a detached device's TCP port may go to another device"
	return &PortBook{set: set, reserved: state.Open[map[uint16]reservation](set.dir, portsFile, loss, set.log), links: openLinkBook(set)}
}

// Files returns the state files.
func (b *PortBook) Files() []state.AnyFile { return []state.AnyFile{b.reserved, b.links.holders} }

// isChosenPort reports whether a PortBook may choose a port.
func isChosenPort(port uint16) bool {
	return slices.ContainsFunc(slices.Collect(maps.Values(firstPorts)), func(first uint16) bool { return port >= first && port < first+portsPerKind })
}

// byPort returns the attachments that have ports which a PortBook may choose.
func (b *PortBook) byPort() map[uint16]client.Attachment {
	all := map[uint16]client.Attachment{}
	for _, a := range b.set.List() {
		if port, ok := portOf(a.Where); ok && isChosenPort(port) {
			all[port] = a
		}
	}
	return all
}

// Update reserves the ports of the current attachments for their devices. It does not wait for the disk.
func (b *PortBook) Update() {
	b.links.update()
	current := map[uint16]reservation{}
	for port, a := range b.byPort() {
		if device, err := b.set.deviceOf(a.Device); err == nil && a.Origin != client.OriginEphemeral {
			current[port] = reservation{Holder: tcpports.HolderOf(device), Use: a.Kind, ReadOnly: a.ReadOnly}
		}
	}

	b.reserved.Set(func(before map[uint16]reservation) (map[uint16]reservation, bool) {
		next := map[uint16]reservation{}
		maps.Copy(next, before)
		maps.Copy(next, current)
		return next, !maps.Equal(before, next)
	})
}

// Save is like Update, but writes the result regardless of the rate limit, and waits for the disk.
func (b *PortBook) Save() {
	b.Update()
	b.reserved.Flush()
	b.links.holders.Flush()
}

// Plan returns the path or address at which Attach would attach a device, and the device's attachment there, if any.
// That may still have an earlier name of the device.
func (b *PortBook) Plan(spec client.AttachmentSpec) (where string, existing client.Attachment, err error) {
	b.choosing.Lock()
	defer b.choosing.Unlock()
	return b.plan(spec)
}

func (b *PortBook) plan(spec client.AttachmentSpec) (where string, existing client.Attachment, err error) {
	device, err := b.set.deviceOf(spec.Device)
	if err != nil {
		return "", existing, err
	}
	b.Update()
	if spec.Kind() == client.KindPTY {
		where, existing = b.links.choose(spec.Where(), device)
		return where, existing, nil
	}

	at, err := netip.ParseAddrPort(spec.Where())
	if err != nil {
		return "", existing, err
	}
	port, existing, ok := b.choose(spec, at.Addr(), device)
	if !ok {
		return "", existing, client.Errorf(client.Failed, "choose one with \"serialspan attach\"", "attach %q: no TCP port is left", spec.Device)
	}
	return netip.AddrPortFrom(at.Addr(), port).String(), existing, nil
}

// Attach attaches a device at its own port of the IP address in spec, which is for tcp or modbus, or at its own link, which
// is by default the one in spec. If the device is attached there already, Attach returns that attachment.
func (b *PortBook) Attach(spec client.AttachmentSpec, who control.Caller) (client.Attachment, error) {
	b.choosing.Lock()
	defer b.choosing.Unlock()
	where, existing, err := b.plan(spec)
	if err != nil {
		return client.Attachment{}, err
	}
	if _, err := b.set.deviceOf(existing.Device); existing.ID != "" && err == nil {
		if existing.Origin != client.OriginEphemeral {
			return existing, nil
		}
		spec.Device = existing.Device // attaching it again makes it last
	}
	spec.SetWhere(where)
	return b.attachAt(spec, who)
}

// AttachAt is like Set.Attach. It also points an attachment that has lost its device at that device's new name, and adds
// a note if the port was reserved for a different device.
func (b *PortBook) AttachAt(spec client.AttachmentSpec, who control.Caller) (client.Attachment, error) {
	b.choosing.Lock()
	defer b.choosing.Unlock()
	return b.attachAt(spec, who)
}

func (b *PortBook) attachAt(spec client.AttachmentSpec, who control.Caller) (client.Attachment, error) {
	defer b.Save()
	holder, hasHolder := b.links.holders.Get()[spec.Where()]
	port, isPort := portOf(spec.Where())
	if r, isReserved := b.reserved.Get()[port]; isPort && isReserved {
		holder, hasHolder = r.Holder, true
	}

	device, err := b.set.deviceOf(spec.Device)
	isHolder := hasHolder && err == nil && holder.Is(device)
	if isHolder {
		if err := b.set.repoint(spec, who); err != nil {
			return client.Attachment{}, err
		}
	}

	made, err := b.set.Attach(spec, who)
	if isPort && hasHolder && !isHolder && err == nil {
		made.Note = holder.TakeoverNote(port, spec.Device, device)
	}
	return made, err
}

// choose returns the device's own port, or else the first one that no device has had and no program is using. earlier is
// the device's attachment at that port, possibly under an earlier name.
func (b *PortBook) choose(spec client.AttachmentSpec, ip netip.Addr, device registry.Status) (port uint16, earlier client.Attachment, ok bool) {
	reserved, attached := b.reserved.Get(), b.byPort()
	for _, port := range slices.Sorted(maps.Keys(reserved)) {
		if r := reserved[port]; r.Use != spec.Kind() || r.ReadOnly != spec.ReadOnly || !r.Is(device) {
			continue
		}
		a, isAttached := attached[port]
		isUsable := a.Where == netip.AddrPortFrom(ip, port).String() && a.State != client.AttachmentFailed && b.set.mayStandFor(a, device)
		if isUsable || (!isAttached && !tcpports.IsInUse(ip.String(), port)) {
			return port, a, true
		}
	}

	first := firstPorts[spec.Kind()]
	port, ok = tcpports.FirstFree(first, func(port uint16) bool {
		_, isReserved := reserved[port]
		_, isAttached := attached[port]
		return isReserved || isAttached || tcpports.IsInUse(ip.String(), port)
	})
	return port, client.Attachment{}, ok && port < first+portsPerKind
}

// portOf returns the port of a listening address. ok is false for a path.
func portOf(where string) (port uint16, ok bool) {
	_, text, err := net.SplitHostPort(where)
	n, parseErr := strconv.ParseUint(text, 10, 16)
	return uint16(n), err == nil && parseErr == nil
}
