package ser2net

import (
	"cmp"
	"errors"
	"fmt"
	"net"
	"regexp"
	"strconv"
	"strings"
	"unicode"
	"unicode/utf8"

	"github.com/serialspan/serialspan/bridge/line"
	"github.com/serialspan/serialspan/bridge/profile"
)

// device is the tty or gateway that a connector opens.
type device struct {
	path      string // the path of a tty, or the address of a gateway
	isGateway bool
	settings  line.Settings // zero for a gateway
	wiring    wiring
}

// wiring holds the settings that can be set only in a rule, not in an attachment. Each is the YAML value
// of the rule's key.
type wiring struct{ dtr, rts, rs485 string }

// readConnector sets p.device.
func (p *port) readConnector() error {
	layers, rest, err := split(p.connector)
	if err != nil {
		return err
	}

	end, scheme := layers[len(layers)-1], "tcp://"
	for _, l := range layers[:len(layers)-1] {
		switch {
		case l.kind == "keepopen":
			p.keepsOpen = true
			err = l.check("retry-time discard-badwrites")
		case l.kind == "telnet" && end.kind == "tcp" && scheme == "tcp://":
			var has bool
			if has, err = l.hasRFC2217(p.defaults, "client"); err == nil && !has {
				err = errors.New("a telnet connector can only be imported with rfc2217")
			}
			scheme = "rfc2217://"
		default:
			err = fmt.Errorf("%s in a connector has no equivalent", l.kind)
		}
		if err != nil {
			return err
		}
	}

	switch end.kind {
	case "serialdev", "sdev":
		const known = "readbuf drain_time char_drain_wait nouucplock uucplock flock custspeed wronly rdonly"
		return cmp.Or(end.check(known), end.checkOff("wronly", "rdonly"), p.readTTY(rest))
	case "unix":
		return cmp.Or(end.check("readbuf drain_timeout"), p.setGateway("unix:"+rest))
	case "tcp":
		all := endpoints(rest)
		if len(all) != 1 || !isNumber(all[0].port) {
			return errors.New("the connector is neither a tty path nor a single HOST,PORT")
		}

		if all[0].family != "" || p.defaults["laddr"] != "" {
			p.note("the agent chooses the address family and the local address for the gateway itself")
		}
		if scheme == "rfc2217://" {
			p.note("the agent sets the gateway's line to %v; set \"line\" in the rule if the device needs different settings", line.Default())
		}
		address := net.JoinHostPort(cmp.Or(all[0].host, "localhost"), all[0].port)
		return cmp.Or(end.check("nodelay readbuf reuseaddr drain_timeout"), p.setGateway(scheme+address))
	}
	return fmt.Errorf("%s is not a serial port", end.kind)
}

func isNumber(text string) bool { return text != "" && strings.Trim(text, "0123456789") == "" }

func (p *port) setGateway(address string) error {
	g, err := profile.ParseGateway(address)
	p.device = device{path: g.String(), isGateway: true}
	return err
}

// isPlainPath reports whether path is absolute, and has only printable characters and no space.
func isPlainPath(path string) bool {
	return strings.HasPrefix(path, "/") && utf8.ValidString(path) && !strings.ContainsFunc(path, func(c rune) bool { return c == ' ' || !unicode.IsPrint(c) })
}

// tty accumulates the settings of a serialdev connector while its options are parsed. A later option
// overrides an earlier one.
type tty struct {
	line.Settings
	wiring
	flags    map[string]bool // xonxoff, rtscts, local, hangup-when-done
	rs485Off bool
}

// readTTY parses the PATH,OPTIONS of a serialdev connector, and sets p.device.
func (p *port) readTTY(text string) error {
	path, rest, _ := strings.Cut(text, ",")
	if !isPlainPath(path) {
		return fmt.Errorf("%.80q is not a tty path; use an absolute path followed by a comma", path)
	}
	words, err := fields(rest, ",")
	if err != nil {
		return err
	}

	var preset []string
	for _, name := range []string{"speed", "xonxoff", "rtscts", "local", "hangup-when-done", "rs485"} {
		if value := p.defaults[name]; value != "" {
			preset = append(preset, name+"="+value)
		}
	}
	if m := speedWord.FindStringSubmatch(p.defaults["speed"]); m != nil && m[4] == "" {
		p.note("the default speed %.40s: settings that it and the connector omit are taken from n81; ser2net 4.3 cannot open such a tty", m[0])
	}

	t := tty{Settings: line.Settings{Baud: 9600, DataBits: 8}, flags: map[string]bool{}}
	for _, word := range append(preset, words...) {
		if err := t.set(settingOf(word)); err != nil {
			return err
		}
	}

	if t.DataBits == 5 && t.StopBits == line.StopTwo {
		t.StopBits = line.StopOneAndHalf // with 5 data bits, a UART sends 1.5 stop bits for CSTOPB
	}
	switch {
	case t.flags["rtscts"]:
		t.Flow = line.FlowRTSCTS
		if t.flags["xonxoff"] {
			p.note("xonxoff: only one kind of flow control is supported at a time, so rtscts is used")
		}
	case t.flags["xonxoff"]:
		t.Flow = line.FlowXONXOFF
	}

	if !t.flags["local"] {
		p.note("without \"local\" ser2net watched the carrier (DCD); SerialSpan ignores it")
	}
	if t.flags["hangup-when-done"] {
		p.note("hangup-when-done: DTR and RTS stay on when the last client disconnects")
	}
	if t.rs485Off {
		p.note("rs485=off: the driver keeps its current RS-485 mode")
	}

	p.device = device{path: path, settings: t.Settings, wiring: t.wiring}
	return nil
}

var (
	speedWord    = regexp.MustCompile(`(?i)^([0-9]+)(?:([noems])(?:([5-8])([12])?)?)?$`)
	dataBitsWord = regexp.MustCompile(`^[5-8]databits$`)
	parityWords  = map[string]line.Parity{
		"NONE":  line.ParityNone,
		"ODD":   line.ParityOdd,
		"EVEN":  line.ParityEven,
		"MARK":  line.ParityMark,
		"SPACE": line.ParitySpace,
	}
)

// set applies one option of a serialdev connector.
func (t *tty) set(s setting) error {
	word := strings.ToLower(s.word)
	if parity, ok := parityWords[s.word]; ok {
		t.Parity = parity
		return nil
	}
	switch word {
	case "1stopbit":
		t.StopBits = line.StopOne
		return nil
	case "2stopbits":
		t.StopBits = line.StopTwo
		return nil
	case "-xonxoff", "-rtscts", "-local", "-nobreak", "hangup_when_done", "-hangup_when_done":
		t.flags[strings.ReplaceAll(strings.TrimPrefix(word, "-"), "_", "-")] = word[0] != '-'
		return nil
	}
	if dataBitsWord.MatchString(word) {
		t.DataBits = word[0] - '0'
		return nil
	}

	on, err := s.bool()
	switch s.name {
	case "xonxoff", "rtscts", "local", "hangup-when-done", "nobreak":
		t.flags[s.name] = on
	case "dtr":
		t.dtr = onOff(on)
	case "rts":
		t.rts = onOff(on)
	case "wronly":
		if on {
			return errors.New("wronly has no equivalent")
		}
	case "rs485":
		t.rs485Off = strings.EqualFold(s.value, "off")
		t.rs485, err = rs485Text(s.value)
	case "speed":
		return t.setSpeed(s.value)
	default:
		return t.setSpeed(s.word)
	}
	return err
}

// minBaud is the smallest number that gensio accepts as a baud rate.
const minBaud = 10

// setSpeed parses a setting such as "9600n81". Parts that are omitted at the end keep their current values.
func (t *tty) setSpeed(word string) error {
	m := speedWord.FindStringSubmatch(word)
	if m == nil {
		m = make([]string, 2)
	}
	baud, err := strconv.ParseUint(m[1], 10, 31)
	if err != nil || baud < minBaud {
		return fmt.Errorf("%.40q is not a ser2net line setting; use a setting such as 9600n81, rtscts or local", word)
	}
	t.Baud = uint32(baud)

	for name, parity := range parityWords {
		if strings.EqualFold(m[2], name[:1]) {
			t.Parity = parity
		}
	}
	if m[3] != "" {
		t.DataBits = m[3][0] - '0'
	}
	switch m[4] {
	case "1":
		t.StopBits = line.StopOne
	case "2":
		t.StopBits = line.StopTwo
	}
	return nil
}

func onOff(on bool) string {
	if on {
		return `"on"`
	}
	return `"off"`
}

// maxRS485Delay is the kernel's limit in milliseconds, RS485_MAX_RTS_DELAY.
const maxRS485Delay = 100

// rs485Text translates BEFORE:AFTER[:WORD…] into the value of the key rs485.
func rs485Text(value string) (string, error) {
	if strings.EqualFold(value, "off") {
		return "", nil
	}
	wrong := fmt.Errorf("rs485=%.80s is not valid; use two delays of up to %d ms followed by flags, such as rs485=0:0:rts_on_send", value, maxRS485Delay)
	words := strings.FieldsFunc(value, func(c rune) bool { return c == ':' })
	if len(words) < 2 {
		return "", wrong
	}

	text := "{on: true"
	for i, key := range []string{"before_send", "after_send"} {
		delay, err := strconv.ParseUint(words[i], 10, 16)
		if err != nil || delay > maxRS485Delay {
			return "", wrong
		}
		if delay > 0 {
			text += fmt.Sprintf(", %s: %dms", key, delay)
		}
	}

	flags := map[string]bool{"rts_on_send": false, "rts_after_send": false, "rx_during_tx": false, "terminate_bus": false}
	for _, word := range words[2:] {
		if _, known := flags[word]; !known {
			return "", wrong
		}
		flags[word] = true
	}
	text += ", rts_on_send: " + onOff(flags["rts_on_send"]) + ", rts_after_send: " + onOff(flags["rts_after_send"])
	if flags["rx_during_tx"] {
		text += ", receive_during_send: true"
	}
	if flags["terminate_bus"] {
		text += ", terminate: true"
	}
	return text + "}", nil
}
