package ser2net

import (
	"errors"
	"fmt"
	"maps"
	"net/netip"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/bridge/line"
)

// port is a connection with its accepter, connector and options parsed.
type port struct {
	connection
	device     device
	kind       string // the kind of the port's attachments: tcp, rfc2217 or unix
	listeners  []listener
	sources    []netip.Prefix
	kick       bool
	readOnly   bool
	keepsOpen  bool // clients stay connected while the device is unavailable
	maxClients int
	gather     time.Duration
	localhost6 bool // localhost also resolves to ::1
}

// note records a way in which the imported port behaves differently from ser2net.
func (p *port) note(format string, args ...any) {
	if text := oneLine(fmt.Sprintf(format, args...)); !slices.Contains(p.notes, text) {
		p.notes = append(p.notes, text)
	}
}

// translate parses the connection's connector, accepter and options. If it fails, the connection is left
// out of the import.
func (p *port) translate(h *host) error {
	switch {
	case p.err != nil:
		return p.err
	case strings.TrimSpace(p.accepter) == "" || strings.TrimSpace(p.connector) == "":
		return errors.New("it needs an accepter and a connector")
	}
	p.localhost6 = h != nil && h.localhost6
	if err := p.readConnector(); err != nil {
		return err
	}
	if err := p.readAccepter(h); err != nil {
		return err
	}
	if err := p.readOptions(); err != nil {
		return err
	}
	return p.limitListeners()
}

const (
	onlyBytes    = "has no equivalent; only the device's bytes go to clients"
	onlyClients  = "has no equivalent; only the clients' bytes go to the device"
	traceAdvice  = "has no equivalent; \"serialspan monitor NAME --capture FILE\" records the traffic"
	noLogin      = "has no effect without certauth, in either ser2net or SerialSpan"
	noEquivalent = "has no equivalent"
)

// unsupported maps each string option that SerialSpan does not support to the note that explains this.
var unsupported = map[string]string{
	"banner": onlyBytes, "signature": noEquivalent, "openstr": onlyClients, "closestr": onlyClients,
	"closeon": "has no equivalent; the client stays connected", "sendon": "has no equivalent; \"gather\" waits for a pause instead",
	"trace-read": traceAdvice, "trace-write": traceAdvice, "trace-both": traceAdvice,
	"led-rx": noEquivalent, "led-tx": noEquivalent, "led-conn": noEquivalent,
	"authdir": noLogin, "pamauth": noLogin, "allowed-users": noLogin,
}

// ignoredOption matches the options that the import ignores. They tune ser2net itself, or refine another
// option that already gets a note.
var ignoredOption = regexp.MustCompile(`^((dev-to-net|net-to-dev)-bufsize|(accepter|connector)-retry-time|timeout-on-os-queue|connback-timeout|` +
	`trace-((read|write|both)-)?(hexdump|timestamp)|mdns-(sysattrs|port|interface|nettype|name|type|domain|host|txt))$`)

// options holds the values of a connection's options, by name. If an option is repeated, the last value applies.
type options struct {
	flags   map[string]bool
	numbers map[string]int
	texts   map[string]string
}

func (p *port) readOptions() error {
	var words []string
	for _, name := range slices.Sorted(maps.Keys(p.defaults)) {
		if defaultClasses[name] == "ser2net" && name != "remaddr" && p.defaults[name] != "" {
			words = append(words, name+"="+p.defaults[name])
		}
	}

	o := options{map[string]bool{}, map[string]int{}, map[string]string{}}
	for _, word := range append(words, p.options...) {
		if err := p.setOption(o, settingOf(word)); err != nil {
			return err
		}
	}
	if len(p.sources) == 0 {
		if err := p.addSources(p.defaults["remaddr"]); err != nil {
			return err
		}
	}
	if o.flags["no-con-to-acc"] {
		return errors.New("no-con-to-acc has no equivalent: every client gets the device's bytes")
	}

	p.kick = o.flags["kickolduser"]
	p.readOnly = o.flags["no-acc-to-con"]
	p.maxClients = max(1, o.numbers["max-connections"])
	p.setGather(o)
	p.noteOptions(o)

	if p.timeout == "" {
		return nil
	}
	seconds, err := setting{name: "timeout", value: p.timeout}.number()
	if seconds > 0 {
		p.note("timeout: an idle client stays connected; a dead client is disconnected within 30 s")
	}
	return err
}

func (p *port) setOption(o options, s setting) (err error) {
	switch s.name {
	case "kickolduser", "no-acc-to-con", "no-con-to-acc", "chardelay", "telnet-brk-on-sync", "mdns":
		o.flags[s.name], err = s.bool()
	case "max-connections", "chardelay-scale", "chardelay-min", "chardelay-max":
		o.numbers[s.name], err = s.number()
	case "remaddr":
		if !s.hasValue || len(s.value) > maxText {
			return fmt.Errorf("remaddr needs a value of at most %d bytes, such as 192.168.1.7,0", maxText)
		}
		return p.addSources(s.value)
	case "connback":
		if s.value != "" {
			return errConnectBack
		}
	default:
		if unsupported[s.name] != "" {
			o.texts[s.name] = s.value
		} else if !ignoredOption.MatchString(s.name) {
			return fmt.Errorf("%.40q is not a ser2net option; correct or remove it", s.word[:min(len(s.name), len(s.word))])
		}
	}
	return err
}

// maxClientsLimit is the largest value that the key max_clients accepts.
const maxClientsLimit = 256

func (p *port) noteOptions(o options) {
	for _, name := range slices.Sorted(maps.Keys(o.texts)) {
		if o.texts[name] != "" {
			p.note("%s: %s", name, unsupported[name])
		}
	}
	if o.flags["mdns"] {
		p.note("mdns: the port is not announced; members know the device by its name")
	}
	if o.flags["telnet-brk-on-sync"] && p.kind == "rfc2217" {
		p.note("telnet-brk-on-sync: a Telnet Synch does not send a break")
	}
	if p.readOnly && p.kind == "rfc2217" {
		p.note("no-acc-to-con: clients cannot change line settings either")
	}

	if p.maxClients > maxClientsLimit {
		p.maxClients = maxClientsLimit
		p.note("max-connections: at most %d clients", maxClientsLimit)
	}
	if p.maxClients > 1 && p.kick {
		p.note("kickolduser: when %d clients are connected, a new one is refused instead of replacing one of them", p.maxClients)
	}
}

// setGather translates chardelay if the configuration sets any chardelay option. ser2net sends the
// received bytes after a pause of chardelay-scale tenths of a character time, but at least chardelay-min.
// It delays them by at most chardelay-max in total.
func (p *port) setGather(o options) {
	on, named := o.flags["chardelay"]
	if named && !on {
		return
	}

	value := func(name string, preset int) time.Duration {
		if n, ok := o.numbers[name]; ok {
			named = true
			preset = n
		}
		return time.Duration(preset)
	}
	scale := value("chardelay-scale", 20)
	pause := value("chardelay-min", 1000) * time.Microsecond
	maxWait := value("chardelay-max", 20000) * time.Microsecond
	if !named {
		return
	}

	if s := p.device.settings; !s.IsZero() {
		bits := 2 + time.Duration(s.DataBits) // with a start and a stop bit
		if s.Parity != line.ParityNone {
			bits++
		}
		if s.StopBits != line.StopOne {
			bits++
		}
		pause = max(pause, scale*bits*100_000/time.Duration(s.Baud)*time.Microsecond)
	}

	p.gather = min(pause, maxWait, client.MaxGather)
	if p.gather > 0 && maxWait != client.MaxGather {
		p.note("chardelay-max: bytes wait for a pause for at most %v, not %v", client.MaxGather, maxWait)
	}
}
