package ser2net

import (
	"cmp"
	"errors"
	"fmt"
	"net/netip"
	"path"
	"regexp"
	"strconv"
	"strings"
	"unicode"

	"github.com/serialspan/serialspan/bridge/line"
	"github.com/serialspan/serialspan/registry/naming"
)

// maxAttachments is the number of attachments that a configuration of SerialSpan may have.
const maxAttachments = 10_000

// maxListenersPerPort is the maximum number of listeners with the same port number.
const maxListenersPerPort = 1024

type writer struct {
	out       Import
	node      string
	match     func(path string) string
	rules     map[string]*rule // by rule.target
	order     []*rule
	names     map[string]int            // the device names in use, each with the last number that was appended to it
	known     map[string]bool           // the connection names seen so far
	listeners map[string][]usedListener // by listener.key

	attachments, sources int
}

// usedListener is a listener that an imported connection already uses. owner is the label of that connection.
type usedListener struct {
	listener
	owner string
}

// key returns the socket path or the port number. Only listeners with the same key can overlap.
func (l listener) key() string { return cmp.Or(l.socket, strconv.Itoa(int(l.address.Port()))) }

// rule is the rule for a device, which may have several connections.
type rule struct {
	target    string // "match: …" or "connect: …"
	name      string
	ports     []*port
	settings  line.Settings
	hasReader bool // a connection is read-only, so it relies on the rule's line settings
	isMixed   bool // the connections have different line settings
}

var errDisabled = errors.New("was disabled in ser2net")

// secret matches the value of an option that holds a password.
var secret = regexp.MustCompile(`(?i)((?:password|2fa)=).*`)

// shown returns the accepter for printing, shortened and with passwords removed.
func (c connection) shown() string {
	return oneLine(secret.ReplaceAllString(fmt.Sprintf("%.200s", oneLine(c.accepter)), "$1…"))
}

// label names the connection in a message.
func (c connection) label() string {
	return cmp.Or(oneLine(fmt.Sprintf("%.80s", c.name)), c.shown(), "a connection without a name")
}

// admit translates a connection and returns its rule. It fails if the connection conflicts with an earlier one.
func (w *writer) admit(p *port, h *host) (*rule, error) {
	name := cmp.Or(p.name, p.accepter)
	isTwice := w.known[name]
	w.known[name] = true
	switch {
	case p.disabled:
		return nil, errDisabled
	case isTwice:
		return nil, errors.New("an earlier connection has the same name or port, and ser2net uses only that one")
	}

	if err := p.translate(h); err != nil {
		return nil, err
	}

	for _, l := range p.listeners {
		if len(w.listeners[l.key()]) >= maxListenersPerPort {
			return nil, fmt.Errorf("more than %d addresses use port %s", maxListenersPerPort, l.key())
		}
		for _, other := range w.listeners[l.key()] {
			if l.overlaps(other.listener) {
				return nil, fmt.Errorf("%v overlaps with %v of %s; give it a different port", l, other.listener, other.owner)
			}
		}
	}

	r, err := w.join(p)
	if err != nil {
		return nil, err
	}
	for _, l := range p.listeners {
		w.listeners[l.key()] = append(w.listeners[l.key()], usedListener{l, p.label()})
		w.attachments++
		w.sources += len(l.from)
	}
	return r, nil
}

// join adds the port to the rule for its device. It creates the rule if this is the device's first port.
func (w *writer) join(p *port) (*rule, error) {
	d := p.device
	target := "connect: " + strconv.Quote(d.path)
	if !d.isGateway {
		target = "match: " + w.match(d.path)
	}

	r := w.rules[target]
	switch {
	case r == nil:
		r = &rule{target: target, name: w.newName(p), settings: d.settings}
		w.rules[target] = r
		w.order = append(w.order, r)
	case d.wiring != r.ports[0].device.wiring:
		return nil, fmt.Errorf("dtr, rts or rs485 differ from those of %s, but they apply to the whole device; use the same values", r.ports[0].label())
	case p.readOnly && r.hasReader && d.settings != r.settings:
		return nil, fmt.Errorf("another read-only port of the device uses %v, and read-only ports share their line settings; use the same settings",
			r.settings)
	}

	r.isMixed = r.isMixed || d.settings != r.settings
	if p.readOnly { // a read-only attachment cannot change the line settings
		r.settings = d.settings
		r.hasReader = true
	}
	if !d.isGateway && !strings.Contains(target, "path: "+strconv.Quote(d.path)) {
		p.note("the rule matches the hardware currently at %s, not the path itself", d.path)
	}
	r.ports = append(r.ports, p)
	return r, nil
}

// numbered matches connection names that say nothing about the device, such as con0096.
var numbered = regexp.MustCompile(`^(con|conn|connection|port)?[-_]?[0-9]*$`)

// invalidNameChars matches characters that are not allowed in a device name.
var invalidNameChars = regexp.MustCompile(`[^A-Za-z0-9._-]+`)

// newName returns a device name that no other rule has.
func (w *writer) newName(p *port) string {
	word := p.name
	if numbered.MatchString(strings.ToLower(word)) {
		word = strings.TrimPrefix(path.Base(p.device.path), "usb-")
	}
	cut := func(name string, length int) string { return strings.TrimRight(name[:min(len(name), length)], "-._") }
	base := cmp.Or(cut(strings.TrimLeft(invalidNameChars.ReplaceAllString(w.node+"-"+word, "-"), "-._"), 60), "serial")
	name := base
	for w.names[name] > 0 {
		w.names[base]++
		number := "-" + strconv.Itoa(w.names[base])
		name = cut(base, naming.MaxLen-len(number)) + number
	}
	w.names[name] = 1
	return name
}

// busy returns the policy for a second client of the port.
func (p *port) busy() string {
	switch {
	case p.maxClients > 1:
		return "share"
	case p.kick:
		return "kick"
	}
	return "refuse"
}

func (r *rule) write(b *strings.Builder) {
	busy, wiring := r.ports[0].busy(), r.ports[0].device.wiring
	if len(r.ports) > 1 {
		busy = "refuse" // ser2net serves one port of a device at a time
	}
	fmt.Fprintf(b, "- %s\n  name: %s\n", r.target, yamlWord(r.name))
	for _, key := range [][2]string{
		{"line", r.settings.String()}, {"dtr", wiring.dtr}, {"rts", wiring.rts}, {"rs485", wiring.rs485}, {"busy", busy}, {"close_unused", "true"},
	} {
		if key[1] != "" {
			fmt.Fprintf(b, "  %s: %s\n", key[0], key[1])
		}
	}
}

// writePort writes the comments and the attachments of a connection. r is nil if the connection is left out.
func (w *writer) writePort(b *strings.Builder, p *port, r *rule) {
	move := Move{Was: oneLine(fmt.Sprintf("%.80s", p.name)), Port: p.shown(), Path: p.device.path}
	defer func() { w.out.Moves = append(w.out.Moves, move) }()

	b.WriteString("# " + strings.TrimSpace("ser2net "+move.Was) + ": " + move.Port + "\n")
	switch {
	case errors.Is(p.err, errDisabled):
		fmt.Fprintf(b, "#   %v\n", p.err)
		return
	case p.err != nil:
		b.WriteString("#   left out: " + oneLine(p.err.Error()) + "\n")
		w.out.LeftOut = append(w.out.LeftOut, p.label()+": "+oneLine(p.err.Error()))
		return
	}

	hasOtherPorts := len(r.ports) > 1
	hasSeveralAddresses := len(p.listeners) > 1
	if hasOtherPorts && p.readOnly {
		p.note("no-acc-to-con: this port also reads while another port has the device, and does not block other ports")
	}
	clientsMayWait := hasOtherPorts || (hasSeveralAddresses && p.busy() == "refuse")
	if !p.readOnly && clientsMayWait {
		p.note("a client waits while another port or address has the device, and its bytes are sent afterwards; ser2net disconnected it")
	}
	limitsArePerAddress := p.maxClients > 1 || p.readOnly || (p.kick && hasOtherPorts)
	if hasSeveralAddresses && limitsArePerAddress {
		p.note("max-connections and kickolduser apply to each of its addresses separately")
	}
	for _, note := range p.notes {
		b.WriteString("#   " + note + "\n")
		w.out.Differences = append(w.out.Differences, p.label()+": "+note)
	}

	var places []string
	for _, l := range p.listeners {
		writeAttachment(b, p, r, l)
		places = append(places, l.String())
	}
	move.Device = r.name
	move.Now = p.kind + " " + strings.Join(places, " ")
}

func writeAttachment(b *strings.Builder, p *port, r *rule, l listener) {
	keys := strconv.Quote(l.String())
	if l.socket != "" {
		keys = "{link: " + keys + l.accessKeys + "}"
	} else if !l.address.Addr().IsLoopback() {
		keys += ", expose: true"
		if len(p.sources) == 0 {
			b.WriteString("#   anyone who can reach this port can use the device, as before. Safer, on the application's host:\n")
			fmt.Fprintf(b, "#   serialspan attach %s --%s %s\n", naming.ShellWord(r.name), p.kind, netip.AddrPortFrom(loopback4, l.address.Port()))
		}
	}

	if len(l.from) > 0 {
		var items []string
		for _, prefix := range l.from {
			items = append(items, strconv.Quote(strings.TrimSuffix(prefix.String(), "/"+strconv.Itoa(prefix.Addr().BitLen()))))
		}
		keys += ", from: [" + strings.Join(items, ", ") + "]"
	}

	if p.readOnly {
		keys += ", read_only: true"
	} else if r.isMixed {
		keys += ", line: " + p.device.settings.String()
	}
	if p.busy() != "kick" {
		keys += ", busy: " + p.busy()
	}
	if p.maxClients > 1 {
		keys += ", max_clients: " + strconv.Itoa(p.maxClients)
	}
	if p.gather > 0 {
		keys += ", gather: " + strings.Replace(p.gather.String(), "µ", "u", 1)
	}
	if p.keepsOpen {
		keys += ", hangup: never"
	} else if !p.readOnly {
		keys += ", hangup: replug" // ser2net disconnects its clients when their device is unplugged
	}

	fmt.Fprintf(b, "- {device: %s, %s: %s}\n", yamlWord(r.name), p.kind, keys)
}

// yamlWord formats a device name as a YAML value. It quotes names that YAML might read as null or as a
// number. A name that begins with a letter and contains a hyphen needs no quotes.
func yamlWord(name string) string {
	if strings.Contains(name, "-") && unicode.IsLetter(rune(name[0])) {
		return name
	}
	return strconv.Quote(name)
}

// oneLine converts text to a single line of printable characters, for use in a YAML comment.
func oneLine(text string) string {
	text = strings.Map(func(c rune) rune {
		if !unicode.IsPrint(c) {
			return ' '
		}
		return c
	}, text)
	return strings.Join(strings.Fields(text), " ")
}
