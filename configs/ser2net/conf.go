package ser2net

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"

	"github.com/serialspan/serialspan/mesh/spelling"
)

// conf parses ser2net.conf. It accepts the keywords of both ser2net 3 and 4, and produces connections in
// the format of ser2net 4.
type conf struct {
	*reader
	named map[string]namedText // named definitions, such as banners and devices
	rs485 map[string]string
	frame map[string]string // the default databits, parity and stopbits, in connector syntax
}

type namedText struct{ kind, text string }

// portLine matches PORT:STATE:TIMEOUT:DEVICE:OPTIONS. PORT may contain the colons of an IPv6 address.
var portLine = regexp.MustCompile(`^(.*?):(raw|rawlp|telnet|on|off):([^:]*):([^:]+)(?::(.*))?$`)

func (r *reader) readConf(text string) error {
	c := conf{reader: r, named: map[string]namedText{}, rs485: map[string]string{}, frame: map[string]string{}}
	var joined strings.Builder
	number := 0
	for line := range strings.Lines(text + "\n\n") { // the extra empty line ends a final line continuation
		number++
		if joined.Len() == 0 && strings.HasPrefix(strings.TrimSpace(line), "#") {
			continue
		}

		part, continues := strings.CutSuffix(strings.TrimSuffix(line, "\n"), `\`)
		joined.WriteString(part)
		if continues {
			continue
		}

		switch whole := strings.TrimSpace(joined.String()); {
		case spelling.HasFileMarks(whole):
			r.leftOut = append(r.leftOut, fmt.Sprintf("line %d: it contains a control character; save the file as plain text in UTF-8", number))
		case whole != "" && !c.readLine(whole):
			r.leftOut = append(r.leftOut, fmt.Sprintf("line %d: expected PORT:STATE:TIMEOUT:DEVICE:OPTIONS or another ser2net statement", number))
		}
		joined.Reset()
		if err := r.checkLimits(); err != nil {
			return err
		}
	}
	return nil
}

// readLine returns false if the line is not understood.
func (c conf) readLine(line string) bool {
	keyword, rest, _ := strings.Cut(line, ":")
	name, value, _ := strings.Cut(rest, ":")

	switch keyword {
	case "BANNER", "SIGNATURE", "OPENSTR", "CLOSESTR", "CLOSEON", "DEVICE":
		c.named[name] = namedText{strings.ToLower(keyword), value}
	case "RS485CONF":
		c.rs485[name] = value
	case "TRACEFILE", "LED": // the connections that use them get a note
	case "CONTROLPORT":
		c.addAdmin()
	case "ROTATOR":
		c.addRotator(name)
	case "DEFAULT":
		c.setDefault(name, value)
	case "DELDEFAULT":
		if value != "" && value != "ser2net" && value != "default" {
			c.defaults.remove(value, name)
		}
	default:
		m := portLine.FindStringSubmatch(line)
		if m == nil {
			return false
		}
		c.readPort(m[1], m[2], m[3], m[4], m[5])
	}
	return true
}

// renamed maps option names of ser2net 3 to their new names in ser2net 4.
var renamed = map[string]string{
	"hangup_when_done": "hangup-when-done", "telnet_brk_on_sync": "telnet-brk-on-sync",
	"dev-to-tcp-bufsize": "dev-to-net-bufsize", "tcp-to-dev-bufsize": "net-to-dev-bufsize",
	"deassert_CTS_DCD_DSR_on_connect": "deassert-CTS-DCD-DSR-on-connect",
	"tr":                              "trace-read", "tw": "trace-write", "tb": "trace-both",
}

// className matches the class of a default, which may be empty.
var className = regexp.MustCompile(`^([a-z][a-z0-9]*)?$`)

// setDefault handles the statement DEFAULT:NAME:VALUE[:CLASS]. text is the part after NAME.
func (c conf) setDefault(name, text string) {
	value, class, _ := strings.Cut(text, ":")
	if name == "remaddr" && strings.Contains(class, ",") { // the colon is part of an IPv6 address
		value = text
		class = ""
	}
	if isTranslated(name) && !className.MatchString(class) {
		c.defaults.refuse(fmt.Errorf("the default %s is %.80q, and %.40q is not a class; use DEFAULT:%[1]s:VALUE without an extra colon", name, text, class))
	}

	switch name {
	case "databits":
		c.frame[name] = value + "DATABITS"
	case "stopbits":
		c.frame[name] = strings.Replace(value+"STOPBITS", "1STOPBITS", "1STOPBIT", 1)
	case "parity":
		c.frame[name] = strings.ToUpper(value)
	case "remctl":
		c.defaults.set("telnet", "rfc2217", value)
	default:
		c.defaults.set(class, cmp.Or(renamed[name], name), value)
		return
	}
	c.notes = append(c.notes, fmt.Sprintf("DEFAULT:%s: applied as in ser2net 3; ser2net 4 ignores it", name))
}

// deviceWords are the options of a port line that go into the connector. So do options that begin with a digit.
var deviceWords = strings.Fields(`NONE EVEN ODD MARK SPACE XONXOFF -XONXOFF RTSCTS -RTSCTS LOCAL -LOCAL
	HANGUP_WHEN_DONE -HANGUP_WHEN_DONE NOBREAK -NOBREAK`)

// traceFormat matches the options that set the format of a trace file.
var traceFormat = regexp.MustCompile(`^-?(t[rwb]-)?(hexdump|timestamp)$`)

func (c conf) readPort(port, state, timeout, device, options string) {
	conn := connection{accepter: port, timeout: timeout, disabled: state == "off"}
	if n := c.named[device]; n.kind == "device" {
		device = n.text
	}
	if state == "rawlp" {
		conn.refuse(errors.New("rawlp has no equivalent: a printer port is not a serial device"))
	}

	words, err := fields(options, "")
	conn.refuse(err)
	path, inDevice, _ := strings.Cut(device, ",")
	settings := []string{device}
	if strings.HasPrefix(path, "/") {
		settings = slices.Concat([]string{path}, slices.Sorted(maps.Values(c.frame)), []string{inDevice})
	}

	telnet := "telnet,"
	for _, word := range splitAtCommas(words) {
		c.nodes++
		name, value, hasValue := strings.Cut(word, "=")
		switch {
		case word[0] >= '0' && word[0] <= '9', slices.Contains(deviceWords, word):
			settings = append(settings, word)
		case slices.Contains([]string{"none", "even", "odd", "mark", "space"}, word):
			settings = append(settings, strings.ToUpper(word))
		case word == "remctl", word == "-remctl":
			telnet = fmt.Sprintf("telnet(rfc2217=%t),", word == "remctl")
		case name == "rs485" && hasValue:
			text, ok := c.rs485[value]
			if !ok {
				conn.refuse(fmt.Errorf("no RS485CONF is named %.40q", value))
			}
			settings = append(settings, "rs485="+rs485Words(text))
			c.expanded += len(text)
		case traceFormat.MatchString(word):
		case c.named[word].kind != "" && c.named[word].kind != "device":
			conn.options = append(conn.options, c.named[word].kind+"="+word)
		case word == "-kickolduser", word == "-chardelay", word == "-telnet_brk_on_sync":
			conn.options = append(conn.options, cmp.Or(renamed[word[1:]], word[1:])+"=false")
		default:
			conn.options = append(conn.options, cmp.Or(renamed[name], name)+word[len(name):])
		}
		if c.checkLimits() != nil {
			return // the caller reports it
		}
	}

	if state == "telnet" {
		conn.accepter = telnet + port
	}
	conn.connector = strings.Join(slices.DeleteFunc(settings, func(s string) bool { return s == "" }), ",")
	c.expanded += len(conn.connector)
	c.add(conn)
}

// splitAtCommas splits words such as "9600,NONE". It does not split the value in NAME=VALUE, because
// values such as that of remaddr contain commas.
func splitAtCommas(words []string) (split []string) {
	for _, word := range words {
		if name, _, hasValue := strings.Cut(word, "="); hasValue && !strings.Contains(name, ",") {
			split = append(split, word)
		} else if startsWithDigit(word) && hasValue {
			split = append(split, word) // the whole word goes into the connector
		} else {
			split = append(split, strings.FieldsFunc(word, func(c rune) bool { return c == ',' })...)
		}
	}
	return split
}

func startsWithDigit(word string) bool { return word != "" && word[0] >= '0' && word[0] <= '9' }

// rs485Numbers matches the RS-485 format of ser2net 3: BEFORE:AFTER:RTS_ON_SEND:RX_DURING_TX.
var rs485Numbers = regexp.MustCompile(`^(\d+:\d+):([01]):([01])$`)

// rs485Words converts the value of an RS485CONF statement to gensio's syntax.
func rs485Words(text string) string {
	m := rs485Numbers.FindStringSubmatch(text)
	if m == nil {
		return text
	}
	text = m[1] + ":rts_after_send"
	if m[2] == "1" {
		text = m[1] + ":rts_on_send"
	}
	if m[3] == "1" {
		text += ":rx_during_tx"
	}
	return text
}
