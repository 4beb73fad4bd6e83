package client

import (
	"fmt"
	"io/fs"
	"net"
	"net/netip"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/serialspan/serialspan/bridge/line"
	"github.com/serialspan/serialspan/bridge/profile"
	"github.com/serialspan/serialspan/mesh/problem"
	"github.com/serialspan/serialspan/mesh/spelling"
	"github.com/serialspan/serialspan/registry/naming"
)

// AttachmentSpec describes a requested attachment on this host. It has exactly one endpoint at which
// programs reach the device: PTY, USB, TCP, RFC2217, Unix or Modbus.
//
// The configuration file, the control API, the agent's state directory and the
// command line all use this type. The comments of its fields are the text of
// configs/REFERENCE.md, as configs.Config says. Specs can be compared with ==.
type AttachmentSpec struct {
	// NAME or NAME@NODE, or labels that only one device has, such as
	// zone=garage,kind=zwave. The label kind is the device's kind.
	Device string `json:"device" mapstructure:"device"`
	// Pseudoterminal (PTY), with a symbolic link to it. The path of the link is enough:
	// "pty: /run/serialspan/zwave".
	PTY File `json:"pty,omitzero" mapstructure:"pty"`
	// A real tty, /dev/ttyUSBn, with parity, modem lines and break, and a symbolic link to it. The agent
	// emulates a USB serial chip, which requires root and the vhci-hcd kernel module. With "usb: true",
	// the link is named after the device, in the first directory of control.link_dirs.
	USB File `json:"usb,omitzero" mapstructure:"usb"`
	// Address to listen on for raw bytes, IP:PORT. Port 0: any free port. Any local user
	// can connect. Web browsers are refused, since a web site could use them to send bytes
	// to the device.
	TCP string `json:"tcp,omitempty" mapstructure:"tcp"`
	// Address to listen on for rfc2217:// clients, which can also set baud rate and modem
	// lines, IP:PORT. Port 0: any free port.
	RFC2217 string `json:"rfc2217,omitempty" mapstructure:"rfc2217"`
	// UNIX stream socket for raw bytes. An existing socket is replaced only if nothing is listening on it.
	// The path is enough: "unix: /run/serialspan/zwave.sock".
	Unix File `json:"unix,omitzero" mapstructure:"unix"`
	// Address to listen on for Modbus TCP clients, many at a time, IP:PORT. The device's rule
	// needs `protocol: modbus`.
	Modbus string `json:"modbus,omitempty" mapstructure:"modbus"`
	// Must be true if other hosts can reach the address.
	Expose bool `json:"expose,omitempty" mapstructure:"expose"`
	// The line settings at the start of a session. A PTY always uses these data bits and parity, because
	// applications cannot set them on a PTY. Default: the device's.
	Line line.Settings `json:"line,omitzero" mapstructure:"line"`
	// Policy for a second client of tcp, rfc2217 and unix. `kick`: the new
	// client replaces the old one when it sends, or after 2 s. `refuse`: the agent closes its
	// connection. `wait`: it waits until the first client leaves. `share`: all clients get the
	// device's bytes, and all may write; the agent closes a client that falls behind. Default: `kick`.
	Busy profile.Busy `json:"busy,omitempty" mapstructure:"busy"`
	// How many clients may be connected with `busy: share` or modbus, up to 256. Default: `16`.
	MaxClients int `json:"max_clients,omitempty" mapstructure:"max_clients"`
	// Discard writes and setting changes from applications. The attachment never takes the device from its
	// writer, and needs only allow_read in the device's rule.
	ReadOnly bool `json:"read_only,omitempty" mapstructure:"read_only"`
	// The IP addresses and prefixes that may connect to a network port, such as
	// [192.168.1.0/24, 10.0.0.7]. Empty: all.
	From Sources `json:"from,omitempty" mapstructure:"from"`
	// Deliver each reply in one piece, for applications that read only once. Data is buffered until the
	// device has been silent for this long, such as 5ms, up to 100 ms or 4 KiB. Empty: each byte is
	// delivered immediately.
	Gather Duration `json:"gather,omitempty" mapstructure:"gather"`
	// Response timeout for a device with `protocol: modbus`. A late response is dropped, and a Modbus TCP
	// client gets an exception. Keep it below the program's timeout. Default: `900ms` for RTU without a
	// PTY; otherwise it depends on the request and the bus.
	AnswerWithin Duration `json:"answer_within,omitempty" mapstructure:"answer_within"`
	// `zwave`: for programs that use a Z-Wave stick, such as Z-Wave JS. This host acknowledges commands
	// immediately, so none is lost in outages of up to 30 s. A command can then reach the stick 40 s late
	// or more. `zigbee`: for Zigbee2MQTT or ZHA with a Silicon Labs stick. An outage then causes no reset
	// and loses no reports, and a command that cannot reach the stick within 6 s fails. Empty: only the
	// stick acknowledges commands.
	Assist Assist `json:"assist,omitempty" mapstructure:"assist"`
	// When the program's port is hung up. `auto`: when the program has lost something that it will not ask for again,
	// so a program that polls or only listens keeps its port. `outage`: when the device has been unreachable for its
	// hold time. `replug`: like `outage`, and also when the device is back and may have lost power, for programs that
	// set up their stick when they open it. `never`: the port stays open, and writes after the hold time are discarded,
	// so not for a job or an upload. The key has no effect with assist, modbus or usb, which reject `replug` and
	// `never`. Default: `auto`.
	Hangup Hangup `json:"hangup,omitempty" mapstructure:"hangup"`

	// Take says whether the attachment may take the device from another consumer. It cannot be set in the
	// configuration file.
	Take Take `json:"take,omitempty" mapstructure:"-"`
	// Ephemeral makes the agent forget the attachment when it stops. It cannot be set in the configuration file.
	Ephemeral bool `json:"ephemeral,omitempty" mapstructure:"-"`
	// Reset is a comma-separated list of keys from ResettableKeys, such as "read_only,line". When a
	// request updates an existing attachment, options that it leaves empty keep their values, unless Reset
	// lists them. It cannot be set in the configuration file.
	Reset string `json:"reset,omitempty" mapstructure:"-"`
}

// ResettableKeys returns the keys that AttachmentSpec.Reset may list.
func ResettableKeys() []string {
	return []string{"group", "line", "busy", "max_clients", "read_only", "from", "gather", "answer_within", "assist", "hangup"}
}

// Resets reports whether Reset lists key.
func (s AttachmentSpec) Resets(key string) bool {
	return slices.Contains(strings.Split(s.Reset, ","), key)
}

// Assist names a protocol whose frames an attachment acknowledges locally.
type Assist string

// AssistZWave is the Serial API of Z-Wave sticks.
const AssistZWave Assist = "zwave"

// AssistZigbee is EZSP over ASH, the protocol of Silicon Labs' Zigbee sticks.
const AssistZigbee Assist = "zigbee"

// File is the path at which programs open an attachment, and who may open it.
type File struct {
	// Absolute path. An agent running as root creates it with the permissions of the user who owns the configuration
	// file, or who ran "serialspan attach".
	Link string `json:"link" mapstructure:"link"`
	// Permissions. Default: `0600`, with a group `0660`.
	Mode FileMode `json:"mode,omitempty" mapstructure:"mode"`
	// Name or number of the user. Changing it requires an agent running as root. Default: the agent's user, or whoever
	// ran "serialspan attach".
	Owner string `json:"owner,omitempty" mapstructure:"owner"`
	// Name or number of the group. Default: the agent's.
	Group string `json:"group,omitempty" mapstructure:"group"`
}

// Kind says how programs on this host use a device.
type Kind string

// The kinds of attachments, and of sessions that have no attachment.
const (
	KindPTY     Kind = "pty"
	KindUSB     Kind = "usb"
	KindTCP     Kind = "tcp"
	KindRFC2217 Kind = "rfc2217"
	KindUnix    Kind = "unix"
	KindConsole Kind = "console"
	KindPort    Kind = "port"    // a program that uses this package
	KindESPHome Kind = "esphome" // Home Assistant, and other programs that speak ESPHome's protocol
)

// AttachmentKind describes a kind of attachment. Kind is also a key of AttachmentSpec and a flag
// of "serialspan attach".
type AttachmentKind struct {
	Kind  Kind
	Usage string // help text of the flag; the name of its value is in backquotes

	// Exactly one of these is set. It returns the field of AttachmentSpec for this kind.
	file    func(*AttachmentSpec) *File
	address func(*AttachmentSpec) *string
}

// AttachmentKinds returns all kinds of attachments.
func AttachmentKinds() []AttachmentKind {
	return []AttachmentKind{
		{Kind: KindPTY, file: func(s *AttachmentSpec) *File { return &s.PTY }, Usage: "create a PTY with a symlink at `PATH`"},
		{Kind: KindTCP, address: func(s *AttachmentSpec) *string { return &s.TCP }, Usage: "listen on `IP:PORT` for raw TCP clients"},
		{
			Kind:    KindRFC2217,
			address: func(s *AttachmentSpec) *string { return &s.RFC2217 },
			Usage:   "listen on `IP:PORT` for rfc2217:// clients, which can also set baud rate and modem lines",
		},
		{Kind: KindUnix, file: func(s *AttachmentSpec) *File { return &s.Unix }, Usage: "listen on a UNIX socket at `PATH` for raw bytes"},
		{
			Kind:    KindModbus,
			address: func(s *AttachmentSpec) *string { return &s.Modbus },
			Usage:   "listen on `IP:PORT` for Modbus TCP clients; the device must be published with --protocol modbus, or have protocol: modbus in its rule",
		},
		{Kind: KindUSB, file: func(s *AttachmentSpec) *File { return &s.USB }, Usage: usbUsage},
	}
}

// Where returns the field of s that holds the path or address of this kind.
func (k AttachmentKind) Where(s *AttachmentSpec) *string {
	if k.file != nil {
		return &k.file(s).Link
	}
	return k.address(s)
}

// kind returns the kind of s. ok is false unless s has exactly one.
func (s *AttachmentSpec) kind() (kind AttachmentKind, ok bool) {
	for _, k := range AttachmentKinds() {
		if *k.Where(s) != "" {
			if ok {
				return AttachmentKind{}, false
			}
			kind, ok = k, true
		}
	}
	return kind, ok
}

// Kind returns the kind of the attachment, or "" unless s has exactly one kind.
func (s AttachmentSpec) Kind() Kind {
	kind, _ := s.kind()
	return kind.Kind
}

// HasPlace reports whether s has at least one path or address.
func (s AttachmentSpec) HasPlace() bool {
	return slices.ContainsFunc(AttachmentKinds(), func(k AttachmentKind) bool { return *k.Where(&s) != "" })
}

// Where returns the attachment's path or address. No two attachments can share it.
func (s AttachmentSpec) Where() string {
	kind, ok := s.kind()
	switch {
	case !ok:
		return ""
	case kind.file != nil:
		return filepath.Clean(s.File().Link)
	}
	return *kind.Where(&s)
}

// SetWhere changes the path or the address.
func (s *AttachmentSpec) SetWhere(where string) {
	if kind, ok := s.kind(); ok {
		*kind.Where(s) = where
	}
}

// File returns the File of s, or nil for a kind with an address.
func (s *AttachmentSpec) File() *File {
	if kind, _ := s.kind(); kind.file != nil {
		return kind.file(s)
	}
	return nil
}

// HasFreePort reports whether the address has port 0, so that the system chooses the port. Two attachments
// may have the same such address, because they get different ports.
func (s AttachmentSpec) HasFreePort() bool {
	return s.File() == nil && strings.HasSuffix(s.Where(), ":0")
}

var (
	deviceOrQuery = regexp.MustCompile(`^[^@]+(@[^@]+)?$`)
	labelQuery    = regexp.MustCompile(`^[^=,]+=[^=,]*(,[^=,]+=[^=,]*)*$`)
)

// Err returns the first error from Check, with "attach DEVICE" prefixed to its text. It returns nil if s is valid.
func (s AttachmentSpec) Err() error {
	all := s.Check()
	if len(all) == 0 {
		return nil
	}
	err := all[0]
	what := fmt.Sprintf("attach %q", s.Device)
	if err.Key != "" {
		what += ": " + err.Key
	}
	err.Text = what + ": " + err.Text
	return err
}

// Check returns the errors in s that do not depend on the host. Each has its Key set.
func (s AttachmentSpec) Check() (all []*Error) {
	addError := func(code Code, key, next, format string, args ...any) {
		err := Errorf(code, next, format, args...)
		err.Key = key
		all = append(all, err)
	}

	name, node, at := strings.Cut(s.Device, "@")
	hasValidParts := naming.Valid(name) && (!at || naming.Valid(node))
	named := deviceOrQuery.MatchString(s.Device) && hasValidParts
	if !named && !labelQuery.MatchString(s.Device) {
		addError(Invalid, "device", "use NAME, NAME@NODE or LABEL=VALUE,...", "%q is not a valid device name", s.Device)
	}

	for key := range strings.SplitSeq(s.Reset, ",") {
		if key != "" && !slices.Contains(ResettableKeys(), key) {
			addError(Invalid, "reset", "choose from "+strings.Join(ResettableKeys(), ","), "%q cannot be reset", key)
		}
	}

	kind, ok := s.kind()
	if !ok {
		var names []string
		for _, k := range AttachmentKinds() {
			names = append(names, string(k.Kind))
		}
		last := len(names) - 1
		addError(Invalid, "", "set one of "+strings.Join(names[:last], ", ")+" and "+names[last], "exactly one attachment type is required")
		return all
	}

	const shareTTY = "remove it, and give each program its own attachment, with read_only or with busy: share in the device's rule"
	switch {
	case s.Busy == "":
	case kind.Kind == KindPTY, kind.Kind == KindUSB:
		addError(Invalid, "busy", shareTTY, "has no effect on a %s attachment, where programs would each get only part of the data", kind.Kind)
	case s.Busy != profile.BusyKick && s.Busy != profile.BusyRefuse && s.Busy != profile.BusyWait && s.Busy != profile.BusyShare:
		addError(Invalid, "busy", "use kick, refuse, wait or share", "%q is not supported", s.Busy)
	}

	s.checkClients(kind, addError)
	s.checkModbus(addError)
	s.checkHangup(addError)

	switch zwave := line.Default(); {
	case s.Assist == "", s.Assist == AssistZigbee:
	case s.Assist != AssistZWave:
		addError(Invalid, "assist", "use zwave or zigbee, or remove it", "%q is not supported", s.Assist)
	case !s.Line.IsZero() && s.Line != zwave:
		addError(Invalid, "assist", "remove line or assist", "a Z-Wave stick uses %v, not %v", zwave, s.Line)
	}

	if kind.file == nil {
		s.checkListenAddress(kind, addError)
		return all
	}

	if kind.Kind == KindUSB && !s.Line.IsZero() && !isUSBLine(s.Line) {
		addError(Invalid, "line", "use 300 to 3000000 baud and 7 or 8 data bits, or use a pty", "a virtual USB stick does not support %v", s.Line)
	}

	s.checkPath(kind, addError)
	return all
}

// checkListenAddress checks the address of an attachment that listens on a TCP port.
func (s AttachmentSpec) checkListenAddress(kind AttachmentKind, addError func(code Code, key, next, format string, args ...any)) {
	key, where := string(kind.Kind), *kind.Where(&s)
	switch exposed, err := isExposed(where); {
	case err != nil && s.Expose && spelling.IsPort(where):
		addError(Invalid, key, fmt.Sprintf("use :%s for all addresses of this host, or IP:%[1]s for one", where),
			"with expose, the port %s needs an address", where)
	case err != nil:
		addError(Invalid, key, "use IP:PORT such as 127.0.0.1:6639", "%q is not a valid listen address", where)
	case exposed && !s.Expose:
		addError(Refused, key, "use a loopback address such as 127.0.0.1:6639, or add expose: true (--expose)",
			"%s would be reachable from other hosts without a password", where)
	}
}

// checkPath checks the path of an attachment that creates a link or a socket.
func (s AttachmentSpec) checkPath(kind AttachmentKind, addError func(code Code, key, next, format string, args ...any)) {
	key, where := string(kind.Kind)+".link", *kind.Where(&s)
	if !filepath.IsAbs(where) && s.USB.Link != UsualLink {
		addError(Invalid, key, "use a path such as /run/serialspan/zwave", "%q is not an absolute path", where)
	}
	if kind.Kind == KindUnix && len(where) > maxSocketPath {
		addError(Invalid, key, "use a shorter path", "the socket path is %d bytes long, but the limit is %d", len(where), maxSocketPath)
	}

	where = filepath.Clean(where)
	for _, dir := range [...]string{"/proc", "/sys", "/dev/pts"} {
		if where == dir || strings.HasPrefix(where, dir+"/") {
			addError(Refused, key, "use a path such as /run/serialspan/zwave", "%q is in %s, where only the kernel can create files", where, dir)
		}
	}
}

// isExposed reports whether other hosts can reach a listen address. The address is [IP]:PORT or localhost:PORT.
func isExposed(address string) (fromOutside bool, err error) {
	host, port, err := net.SplitHostPort(address)
	if err == nil {
		_, err = strconv.ParseUint(port, 10, 16)
	}
	if err != nil || host == "" || host == "localhost" {
		return host == "", err
	}
	ip, err := netip.ParseAddr(host)
	return !ip.Unmap().IsLoopback(), err
}

// Limits of the options of an AttachmentSpec.
const (
	// DefaultMaxClients is the default of AttachmentSpec.MaxClients.
	DefaultMaxClients = 16
	// MaxGather is the longest time for which AttachmentSpec.Gather delays a byte.
	MaxGather = 100 * time.Millisecond

	maxClientsLimit = 256
)

// Duration is a positive time.Duration that is written as text, such as 5ms. Zero means that the
// key is not set.
type Duration time.Duration

// String returns the text, "" for zero.
func (d Duration) String() string {
	if d == 0 {
		return ""
	}
	return time.Duration(d).String()
}

// MarshalText implements encoding.TextMarshaler.
func (d Duration) MarshalText() ([]byte, error) { return []byte(d.String()), nil }

// UnmarshalText implements encoding.TextUnmarshaler.
func (d *Duration) UnmarshalText(text []byte) error {
	parsed, ok := spelling.Duration(string(text))
	if len(text) > 0 && (!ok || parsed <= 0) {
		return problem.Advise(fmt.Errorf("%q is not a positive duration", text), spelling.DurationAdvice(string(text), "50ms"))
	}
	*d = Duration(parsed)
	return nil
}

// Sources is a comma-separated list of IP addresses and prefixes, such as "192.168.1.0/24,10.0.0.7". The
// empty list allows every address. It is a string so that AttachmentSpec is comparable.
type Sources string

// Allows reports whether the list contains addr. An invalid list allows no address.
func (s Sources) Allows(addr netip.Addr) bool {
	prefixes, _ := s.prefixes()
	addr = addr.Unmap().WithZone("") // a dual-stack socket shows IPv4 clients as ::ffff:a.b.c.d
	return s == "" || slices.ContainsFunc(prefixes, func(p netip.Prefix) bool { return p.Contains(addr) })
}

// prefixes parses a list that is not empty.
func (s Sources) prefixes() ([]netip.Prefix, error) {
	var all []netip.Prefix
	for word := range strings.SplitSeq(string(s), ",") {
		word = strings.TrimSpace(word)
		p, err := netip.ParsePrefix(word)
		if addr, notAddr := netip.ParseAddr(word); notAddr == nil && addr.Zone() == "" {
			p, err = addr.Prefix(addr.BitLen())
		}
		if err != nil {
			return nil, fmt.Errorf("%q is not a valid IP address or prefix", word)
		}
		if mapped := p.Bits() - 96; p.Addr().Is4In6() && mapped >= 0 {
			p = netip.PrefixFrom(p.Addr().Unmap(), mapped)
		}
		all = append(all, p)
	}
	return all, nil
}

// checkClients checks the options that control who may connect, what clients may do, and how they receive data.
func (s AttachmentSpec) checkClients(kind AttachmentKind, addError func(code Code, key, next, format string, args ...any)) {
	switch {
	case s.MaxClients == 0:
	case s.MaxClients < 0 || s.MaxClients > maxClientsLimit:
		addError(Invalid, "max_clients", fmt.Sprintf("use a number from 1 to %d", maxClientsLimit), "%d is not supported", s.MaxClients)
	case !s.hasManyClients():
		addError(Invalid, "max_clients", "remove it, or use a port or socket with busy: share (--busy share)",
			"requires an attachment that accepts multiple clients")
	}

	switch _, err := s.From.prefixes(); {
	case s.From == "":
	case kind.address == nil:
		addError(Invalid, "from", "remove it; use mode and group to control access to a path", "requires a network port")
	case err != nil:
		addError(Invalid, "from", "use addresses such as 192.168.1.7 or prefixes such as 192.168.1.0/24", "%v", err)
	}

	if s.Gather < 0 || time.Duration(s.Gather) > MaxGather {
		addError(Invalid, "gather", fmt.Sprintf("use up to %v, such as 5ms", MaxGather), "%v is not supported", s.Gather)
	}
	if s.Assist != "" && s.Busy == profile.BusyShare {
		addError(Invalid, "assist", "remove assist or busy", "supports only one program, but busy is set to share")
	}

	switch {
	case !s.ReadOnly:
	case s.Assist != "":
		addError(Invalid, "read_only", "remove assist or read_only", "assist would acknowledge commands that are discarded")
	case !s.Line.IsZero():
		addError(Invalid, "read_only", "set line in the device's rule instead", "the attachment cannot set the line to %v", s.Line)
	case s.Take == TakeForce:
		addError(Invalid, "read_only", "remove --take", "a read-only attachment never takes the device")
	}
}

// hasManyClients reports whether several clients use the attachment at the same time.
func (s AttachmentSpec) hasManyClients() bool {
	return s.Busy == profile.BusyShare || s.Kind() == KindModbus
}

// Canonical returns s with its keywords and its address in the form that Check accepts. It accepts
// keywords in any case, a URL such as tcp://127.0.0.1:6639, and a bare port, which means 127.0.0.1. With
// Expose, a bare port could also mean all addresses. Canonical then leaves it unchanged, and Check rejects
// it.
func (s AttachmentSpec) Canonical() AttachmentSpec {
	s.Busy = profile.Busy(spelling.Word(string(s.Busy)))
	s.Assist = Assist(spelling.Word(string(s.Assist)))
	s.Hangup = Hangup(spelling.Word(string(s.Hangup)))
	if s.Hangup.IsDefault() {
		s.Hangup = HangupAuto
	}
	for _, kind := range AttachmentKinds() {
		where := kind.Where(&s)
		if kind.address == nil || (s.Expose && spelling.IsPort(*where)) {
			continue
		}
		schemes := []string{string(kind.Kind), "tcp"}
		if kind.Kind == KindTCP {
			schemes[1] = "socket" // pyserial's URL scheme
		}
		*where = spelling.Listen(*where, "127.0.0.1", schemes...)
	}
	return s
}

// UsualLink is a value for the Link of AttachmentSpec.USB that lets the agent choose the path. The agent
// uses the device's name, in the first directory of control.link_dirs.
const UsualLink = "auto"

const usbUsage = "create a real tty (with parity, modem lines and break) and a symlink at `PATH`; requires root and the vhci-hcd kernel module"

// The range of baud rates that the chip of a virtual USB stick supports.
const (
	minUSBBaud = 300
	maxUSBBaud = 3_000_000
)

// isUSBLine reports whether the tty of a virtual USB stick can have these settings.
func isUSBLine(s line.Settings) bool {
	isBaudInRange := s.Baud >= minUSBBaud && s.Baud <= maxUSBBaud
	return isBaudInRange && s.DataBits >= 7 && s.StopBits != line.StopOneAndHalf
}

// FileMode is a file's permission bits, written in octal. Zero means that the mode is not set.
type FileMode uint32

// ParseFileMode reads 3 or 4 octal digits, "660" or "0660", without setuid,
// setgid and sticky bits.
func ParseFileMode(s string) (FileMode, error) {
	n, err := strconv.ParseUint(s, 8, 32)
	hasValidLength := len(s) == 3 || len(s) == 4
	isInRange := n > 0 && n <= 0o777
	if err != nil || !hasValidLength || !isInRange {
		return 0, fmt.Errorf("parse file mode %q: expected octal permissions such as \"0660\"", s)
	}
	return FileMode(n), nil
}

// Perm returns the mode as an fs.FileMode.
func (m FileMode) Perm() fs.FileMode { return fs.FileMode(m) }

// String returns four octal digits, "" for zero.
func (m FileMode) String() string {
	if m == 0 {
		return ""
	}
	return fmt.Sprintf("%04o", uint32(m))
}

// MarshalText implements encoding.TextMarshaler.
func (m FileMode) MarshalText() ([]byte, error) { return []byte(m.String()), nil }

// UnmarshalText implements encoding.TextUnmarshaler. It also reads 0o660, the octal form of YAML 1.2.
func (m *FileMode) UnmarshalText(text []byte) error {
	parsed, err := ParseFileMode(strings.TrimPrefix(string(text), "0o"))
	if err != nil {
		return err
	}
	*m = parsed
	return nil
}
