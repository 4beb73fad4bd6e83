package programs

import (
	"fmt"
	"math/rand/v2"
	"path/filepath"
	"strings"
)

// ser2netPort is a connection of a generated file.
type ser2netPort struct {
	number    int
	tty       int
	isOdd     bool // uses an option that import cannot translate
	readOnly  bool
	sibling   int // the number of an earlier port with the same connector, or 0
	connector string
}

// ser2netGrammar generates random ser2net configurations. It writes only version 1 of the YAML format, because the
// installed ser2net supports no other.
type ser2netGrammar struct {
	*rand.Rand
	form    string // "conf" or "yaml"
	dir     string
	files   map[string]string // by path
	ports   []ser2netPort
	wirings map[int][]string // dtr and rts, by tty

	hasDefaultSources bool
}

const (
	ser2netTTYs     = 4    // including one reserved for the last port
	ser2netLastPort = 4999 // ser2net opens it after all others
)

func ser2netTTY(dir string, i int) string { return filepath.Join(dir, fmt.Sprint("tty", i)) }

func (g *ser2netGrammar) one(choices ...string) string { return choices[g.IntN(len(choices))] }

// often returns true with probability 1/n.
func (g *ser2netGrammar) often(n int) bool { return g.IntN(n) == 0 }

func (g *ser2netGrammar) boolean() string {
	return g.one("true", "false", "on", "off", "yes", "no", "1", "0")
}

// newSer2netFiles returns the path of the main file, all files, and their connections.
func newSer2netFiles(seed uint64, dir string) (string, map[string]string, []ser2netPort) {
	g := &ser2netGrammar{Rand: rand.New(rand.NewPCG(seed, 0)), dir: dir, files: map[string]string{}, wirings: map[int][]string{}}
	g.form = []string{"conf", "yaml"}[seed%2]
	main := filepath.Join(dir, "ser2net."+g.form)
	file := main
	for i := range 6 {
		if g.form == "yaml" && g.often(5) {
			if file == main { // ser2net reads nothing after an include
				g.files[main] += fmt.Sprintf("include: %s/part*.yaml\n", dir)
			}
			file = filepath.Join(dir, fmt.Sprint("part", i, ".yaml"))
		}
		if g.often(2) {
			g.files[file] += g.aDefault()
		}
		g.files[file] += g.connection(4001 + i)
	}
	g.files[file] += g.render(ser2netLastPort, fmt.Sprint(ser2netLastPort), ser2netTTY(dir, ser2netTTYs-1), nil)
	return main, g.files, g.ports
}

func (g *ser2netGrammar) aDefault() string {
	choices := [][3]string{
		{"speed", g.one("57600n81", "2400E72", "19200o81"), "serialdev"}, {"speed", "1200n81", "ipmisol"},
		{g.one("rtscts", "xonxoff", "local"), g.one("true", "false", "1", "TRUE"), "serialdev"},
		{"kickolduser", g.one("true", "false"), "ser2net"}, {"max-connections", g.one("1", "2"), "ser2net"},
		{"remaddr", "127.0.0.9,0", "ser2net"}, {"rfc2217", "true", "telnet"},
	}
	d := choices[g.IntN(len(choices))]
	name, value, class := d[0], d[1], ""
	g.hasDefaultSources = g.hasDefaultSources || name == "remaddr"

	switch {
	case g.often(2) && d[2] != "ipmisol":
	case g.form == "conf":
		class = ":" + d[2]
	default:
		class = ", class: " + d[2]
	}

	for i := range g.ports { // a new default changes the meaning of earlier connectors, so do not reuse them
		g.ports[i].connector = ""
	}

	if g.form == "conf" {
		return fmt.Sprintf("DEFAULT:%s:%s%s\n", name, value, class)
	}
	return fmt.Sprintf("default: {name: %s, value: %q%s}\n", name, value, class)
}

func (g *ser2netGrammar) connection(number int) string {
	p := ser2netPort{number: number, tty: g.IntN(ser2netTTYs - 1), isOdd: g.often(8)}
	_, isUsed := g.wirings[p.tty]
	if !isUsed {
		g.wirings[p.tty] = nil
		if g.form != "conf" && g.often(3) {
			g.wirings[p.tty] = []string{g.one("dtr=", "rts=") + g.boolean()}
		}
	}

	words := append(g.lineWords(), g.wirings[p.tty]...)
	var options []string
	for _, option := range []string{
		"kickolduser=" + g.boolean(), "max-connections=" + g.one("1", "2", "3", "0x2"), g.one("chardelay=false", "chardelay-min=5000"),
		"remaddr=" + g.one("127.0.0.1,0", "127.0.0.9,0", "127.0.0.9,0;::1,0", "localhost,0", "ipv4,127.0.0.1,0;fd00::2,0", "127.0.0.1,0,::1,0"),
	} {
		if g.often(3) {
			options = append(options, option)
		}
	}
	if p.readOnly = !isUsed && g.often(5); p.readOnly {
		options = append(options, "no-acc-to-con=true")
	}
	switch {
	case p.isOdd && g.often(2):
		words = append(words, g.one("9600x81", "8N1", "115200n91", "9600n81x"))
	case p.isOdd:
		options = append(options, g.one("remaddr=127.0.0.1,5000", "remaddr=127.0.0.1", "no-con-to-acc=true", "kickolduser=perhaps", "colour=red"))
	}

	path := ser2netTTY(g.dir, p.tty)
	if g.form == "conf" {
		options = append(options, words...)
	} else {
		p.connector = g.one("serialdev,", "serialdev, ", "serialdev(nouucplock),", "") + path
		if len(words) > 0 {
			p.connector += "," + strings.Join(words, g.one(",", " ", ", ", ",,"))
		}
		for _, other := range g.ports {
			if other.tty == p.tty && other.connector != "" && !other.isOdd && !other.readOnly && !p.isOdd && g.often(2) {
				p.connector, p.sibling = other.connector, other.number
			}
		}
		path = p.connector
	}
	g.ports = append(g.ports, p)

	hosts := []string{"", "", "", "localhost,", "127.0.0.1,", "127.0.0.2,", "0.0.0.0,", "::1,", "ipv4,", "ipv4,localhost,"}
	if !strings.Contains(strings.Join(options, " "), "remaddr") && !g.hasDefaultSources {
		hosts = append(hosts, "::,", "ipv6,")
	}
	address := g.one(hosts...) + fmt.Sprint(number)
	return g.render(number, address, path, options)
}

func (g *ser2netGrammar) lineWords() (words []string) {
	for range g.IntN(5) {
		speed := g.one("300", "1200", "9600", "19200", "115200", "230400")
		frame := g.one("n", "E", "o", "N", "e", "m", "S") + g.one("8", "7", "6", "5") + g.one("1", "2")
		choices := []string{
			speed + frame[:g.IntN(4)], speed + frame, g.one("NONE", "EVEN", "ODD", "MARK", "SPACE"), g.one("7DATABITS", "8DATABITS", "1STOPBIT", "2STOPBITS"),
			g.one("", "-") + g.one("XONXOFF", "RTSCTS", "LOCAL", "HANGUP_WHEN_DONE", "NOBREAK"),
		}
		if g.form == "conf" {
			choices = append(choices, speed+",7DATABITS,EVEN")
		} else {
			choices = append(choices, "speed="+speed+frame, g.one("xonxoff", "rtscts", "Local", "hangup-when-done")+g.one("", "="+g.boolean()))
		}
		words = append(words, g.one(choices...))
	}
	return words
}

// render formats a connection, with its connector either inline or as a named definition.
func (g *ser2netGrammar) render(number int, address, connector string, options []string) (text string) {
	isNamed := g.often(3)
	if g.form == "conf" {
		if isNamed {
			text, connector = fmt.Sprintf("DEVICE:d%d:%s\n", number, connector), fmt.Sprint("d", number)
		}
		state := g.one("raw", "raw", "telnet")
		if state == "telnet" && g.often(2) {
			options = append(options, "remctl")
		}
		return text + fmt.Sprintf("%s:%s:0:%s:%s\n", address, state, connector, strings.Join(options, g.one(" ", "\t", " \\\n ")))
	}

	if isNamed {
		text += fmt.Sprintf("define: &d%d %s\n", number, connector)
		connector = fmt.Sprintf(g.one("*d%d", `"*(d%d)"`), number)
	}
	accepter := g.one("tcp,", "tcp, ", "tcp(nodelay),", "", "telnet,tcp,", "telnet(rfc2217),tcp,", "telnet(rfc2217=false),") + address
	text += fmt.Sprintf("connection: &p%d\n  accepter: %q\n  connector: %s\n", number, accepter, strings.ReplaceAll(connector, ", ", ",\n    "))
	if len(options) > 0 {
		text += "  options:\n"
	}
	for _, option := range options {
		name, value, _ := strings.Cut(option, "=")
		text += fmt.Sprintf("    %s: %q\n", name, value)
	}
	return text
}
