package configs

import (
	"fmt"
	"net"
	"net/netip"
	"path/filepath"
	"reflect"
	"regexp"
	"runtime"
	"strconv"
	"strings"
	"time"
	"unicode"

	"go.yaml.in/yaml/v3"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/bridge/line"
	"github.com/serialspan/serialspan/bridge/profile"
	"github.com/serialspan/serialspan/mesh/identity"
	"github.com/serialspan/serialspan/mesh/spelling"
	"github.com/serialspan/serialspan/registry/naming"
)

// kubeSpanPort belongs to Talos. An agent on this port would take KubeSpan's packets.
const kubeSpanPort = 51820

// maxAdvertise is how many addresses fit into a node record.
const maxAdvertise = 8

// Validate checks a configuration that was made by code, as Load does for
// files, and returns every Problem.
func (c Config) Validate() error {
	where := newPlaces()
	where.at[""] = place{source: c.File} // for each key: only Load knows their lines
	c.check(where)
	return where.err()
}

// fill sets defaults, and paths relative to the file.
func (c *Config) fill() {
	dir := DefaultDir()
	if c.File != "" {
		dir = filepath.Dir(c.File)
	}
	if c.Node.Labels == nil {
		c.Node.Labels = map[string]string{}
	}
	if c.Control.Mode == 0 {
		c.Control.Mode = 0o660
	}
	c.Node.StateDir = under(dir, c.Node.StateDir)
	c.Cluster.SecretFile = under(dir, c.Cluster.SecretFile)
	c.Control.Socket = under(dir, c.Control.Socket)
	c.HTTP.TokenFile = under(dir, c.HTTP.TokenFile)
	c.HTTP.AdminTokenFile = under(dir, c.HTTP.AdminTokenFile)
	c.Devices.ProfilesDir = under(dir, c.Devices.ProfilesDir)
}

func under(dir, path string) string {
	if path == "" || filepath.IsAbs(path) {
		return path
	}
	return filepath.Join(dir, path)
}

// JoinAddress completes HOST[:PORT] with the default port and checks it. It also takes the URL of
// a WebSocket.
func JoinAddress(s string) (string, error) {
	if strings.Contains(s, "://") {
		s = lowerScheme(s)
		if err := checkURL(s, maxJoinURL); err != nil {
			return "", fmt.Errorf("parse address: %w", err)
		}
		return s, nil
	}
	host, port := s, strconv.Itoa(DefaultPort)
	if addr, err := netip.ParseAddr(strings.Trim(s, "[]")); err == nil {
		host = addr.String() // an IPv6 address has colons but no port
	} else if strings.Contains(s, ":") {
		var err error
		if host, port, err = net.SplitHostPort(s); err != nil {
			return "", fmt.Errorf("parse address %q: write HOST or HOST:PORT, an IPv6 address in brackets", s)
		}
	}
	n, err := strconv.ParseUint(port, 10, 16)
	if err != nil || n == 0 || host == "" || strings.ContainsAny(host, "/@[] \t\n") {
		return "", fmt.Errorf("parse address %q: write HOST or HOST:PORT", s)
	}
	if n == kubeSpanPort {
		return "", fmt.Errorf("parse address %q: port %d is KubeSpan's; SerialSpan's is %d unless changed", s, kubeSpanPort, DefaultPort)
	}
	return net.JoinHostPort(host, port), nil
}

func (c *Config) check(p *places) {
	if !naming.Valid(c.Node.Name) {
		p.report("node.name", "%s", noName(c.Node.Name))
	}
	for key, value := range c.Node.Labels {
		if !labelPattern.MatchString(key) {
			p.report("node.labels."+key, "write the key with lower-case letters, digits and . _ / - only, at most 63")
		}
		if len(value) > maxLabelValue {
			p.report("node.labels."+key, "%d bytes long; at most %d fit", len(value), maxLabelValue)
		}
	}
	if len(c.Node.Labels) > maxLabels {
		p.report("node.labels", "%d labels; at most %d fit", len(c.Node.Labels), maxLabels)
	}
	required(p, "node.state_dir", c.Node.StateDir)
	required(p, "cluster.secret_file", c.Cluster.SecretFile)
	required(p, "control.socket", c.Control.Socket)
	c.checkMesh(p)
	c.checkWebSocket(p)
	c.checkNodes(p)
	c.checkAdmission(p)
	first := firstRules{}
	for i := 0; i < len(c.Devices.Rules) && !p.isFull(); i++ {
		c.checkRule(p, i, first)
	}
	c.checkAttachments(p)
	c.checkESPHome(p)
	c.checkControl(p)
	c.checkHTTP(p)
}

// As much as fits into an entry of the registry.
const (
	maxLabels     = 16
	maxLabelValue = 63 // bytes
)

var labelPattern = regexp.MustCompile(`^[a-z0-9]([a-z0-9._/-]{0,61}[a-z0-9])?$`)

func required(p *places, key, value string) {
	if value == "" {
		p.report(key, "is empty; write a path, or remove the key for the default")
	}
}

func (c *Config) checkMesh(p *places) {
	for i, host := range c.Cluster.Join {
		if _, err := JoinAddress(host); err != nil {
			p.report(fmt.Sprintf("cluster.join[%d]", i), "%v", err)
		}
	}
	host, port, err := net.SplitHostPort(c.Mesh.Listen)
	n, portErr := strconv.ParseUint(port, 10, 16)
	if err != nil || portErr != nil || host != "" && !isIP(host) {
		p.report("mesh.listen", "%q is no UDP address; write \":%d\" or \"IP:PORT\"", c.Mesh.Listen, DefaultPort)
	} else if n == kubeSpanPort {
		p.report("mesh.listen", "port %d is KubeSpan's; write another, \":%d\" is the default", n, DefaultPort)
	}
	if c.Mesh.Metered && c.Mesh.Relay == "on" {
		p.report("mesh.relay", "a host with mesh.metered relays for nobody; remove one of the two keys")
	}
	for i, addr := range c.Mesh.Advertise {
		key := fmt.Sprintf("mesh.advertise[%d]", i)
		switch {
		case addr.Port() == kubeSpanPort:
			p.report(key, "port %d is KubeSpan's; advertise the port that reaches this agent", kubeSpanPort)
		case addr.Port() == 0 || !addr.Addr().IsValid() || addr.Addr().IsUnspecified() || addr.Addr().IsMulticast():
			p.report(key, "%s cannot be reached; write the IP:PORT that others send to", addr)
		case i >= maxAdvertise:
			p.report(key, "at most %d addresses fit; remove this one", maxAdvertise)
		}
	}
}

func isIP(s string) bool {
	_, err := netip.ParseAddr(s)
	return err == nil
}

var (
	usbID        = regexp.MustCompile(`^[0-9a-f]{4}$`)
	usbInterface = regexp.MustCompile(`^[0-9a-f]{2}(\.(0|[1-9][0-9]?))?$`)
)

// firstRules has the index of the first rule for each profile.Match and each address of a gateway.
type firstRules map[any]int

// earlier returns the index of an earlier rule for what. If there is none, it notes the rule i.
func (f firstRules) earlier(what any, i int) (j int, ok bool) {
	if j, ok = f[what]; !ok {
		f[what] = i
	}
	return j, ok
}

// unknownKeys returns the keys of a match for which a system has no value. Such a rule would be ignored,
// and its allow list too.
func unknownKeys(goos string, m profile.Match) (keys []string) {
	for _, field := range [...]struct{ key, value string }{
		{"vid", m.VID}, {"pid", m.PID}, {"product", m.Product}, {"manufacturer", m.Manufacturer},
		{"interface", m.Interface}, {"driver", m.Driver}, {"serial", m.Serial}, {"port", m.Port},
	} {
		if isKnown := goos == "linux" || goos == "windows" && field.key != "manufacturer"; !isKnown && field.value != "" {
			keys = append(keys, field.key)
		}
	}
	return keys
}

// checkRule checks a rule. first has the rules before it.
func (c *Config) checkRule(p *places, i int, first firstRules) {
	rule := c.Devices.Rules[i]
	key := fmt.Sprintf("devices.rules[%d]", i)
	if rule.Connect != "" {
		checkConnect(p, key, rule, i, first)
	} else if rule.Match == (profile.Match{}) {
		p.report(key+".match", "matches nothing; write at least one of vid, pid, product, manufacturer, interface, driver, serial, port, path")
	} else if j, ok := first.earlier(rule.Match, i); ok {
		p.report(key+".match", "the same as in devices.rules[%d], which is tried first; remove one", j)
	}
	for _, field := range []struct {
		key, value string
		pattern    *regexp.Regexp
		want       string
	}{
		{"vid", rule.Match.VID, usbID, `4 hexadecimal digits such as "0658"`},
		{"pid", rule.Match.PID, usbID, `4 hexadecimal digits such as "0200"`},
		{"interface", rule.Match.Interface, usbInterface, `2 hexadecimal digits such as "00", or "00.2" with its quotes for one of several ttys`},
		{"port", rule.Match.Port, usbPortPath, usbPortForm},
	} {
		if field.value != "" && !field.pattern.MatchString(field.value) {
			p.report(key+".match."+field.key, "%q: write %s", field.value, field.want)
		}
	}
	for _, unknown := range unknownKeys(runtime.GOOS, rule.Match) {
		p.report(key+".match."+unknown, "is never known on this system, so the rule would match nothing; leave it out, or match by path")
	}
	if path := rule.Match.Path; profile.IsGateway(path) {
		p.report(key+".match.path", "%q is a gateway; write connect: %[1]q instead of match", path)
	} else if path != "" && !isPortPath(path) {
		p.report(key+".match.path", "%q must be %s", path, portPathForm)
	}
	if rule.Name != "" {
		if device, err := naming.Expand(rule.Name, c.Node.Name, "serial"); err != nil {
			p.report(key+".name", "%v; write for example \"{{.Node}}-zwave\"", err)
		} else if !naming.Valid(device) && naming.Valid(c.Node.Name) {
			p.report(key+".name", "%s", noName(device))
		}
	}
	if rule.Line != "" {
		if err := new(line.Settings).UnmarshalText([]byte(rule.Line)); err != nil {
			p.report(key+".line", "%v", err)
		}
	}
	if rule.CloseUnused && rule.History > 0 {
		p.report(key+".close_unused", "history keeps the port open; remove one of them")
	}
	if rule.KeepHistory && rule.History <= 0 {
		p.report(key+".keep_history", "needs the size of the history; add one, such as history: 1MB")
	}
	checkName(p, key+".kind", rule.Kind)
	checkName(p, key+".profile", rule.Profile)
	c.checkRuleList(p, key+".allow", rule.Allow)
	c.checkRuleList(p, key+".allow_read", rule.AllowRead)
	if len(rule.AllowRead) > 0 && rule.Allow == nil && c.Devices.DefaultAllow == nil {
		p.report(key+".allow_read", "has no effect without allow, since then every member may open the device; add allow, or remove it")
	}
	checkRS485(p, key+".rs485", rule.RS485)
	checkModbus(p, key, rule)
	checkSilent(p, key, rule)
	c.checkStandby(p, key+".standby", rule)
}

// noName says what is wrong with a word that is no valid name.
func noName(word string) string {
	text := fmt.Sprintf("%q is no name; write 1 to 63 letters, digits, '.', '_' or '-'", word)
	if strings.ContainsFunc(word, func(r rune) bool { return r > unicode.MaxASCII }) {
		text += "; only a-z and A-Z count as letters"
	}
	return text
}

// checkName checks an optional word.
func checkName(p *places, key, word string) {
	if word != "" && !naming.Valid(word) {
		p.report(key, "%s", noName(word))
	}
}

func checkRS485(p *places, key string, r RS485) {
	if !r.On && r != (RS485{}) {
		p.report(key, "has no effect without on: true; add it, or remove the rest")
	}
	for _, wait := range []struct {
		key   string
		value time.Duration
	}{{"before_send", r.BeforeSend}, {"after_send", r.AfterSend}} {
		if wait.value%time.Millisecond != 0 || wait.value > maxRS485 {
			p.report(key+"."+wait.key, "%v: write whole milliseconds, at most %v", wait.value, maxRS485)
		}
	}
}

// maxRS485 is the longest delay that the kernel accepts: RS485_MAX_RTS_DELAY in
// drivers/tty/serial/serial_core.c.
const maxRS485 = 100 * time.Millisecond

// checkConnect checks the rule i, which has the key connect. first has the rules before it.
func checkConnect(p *places, key string, rule Rule, i int, first firstRules) {
	if rule.Match != (profile.Match{}) {
		p.report(key+".connect", "a rule has either connect or match; remove one, or write two rules")
	}
	g, err := profile.ParseGateway(rule.Connect)
	if err != nil {
		p.report(key+".connect", "%v", err)
		return
	}
	if j, ok := first.earlier(g.Address, i); ok {
		p.report(key+".connect", "the same gateway as in devices.rules[%d]; remove one", j)
	}
	settings, _ := line.Parse(rule.Line) // checkRule reports the error
	dtr, _ := line.ParseDrive(rule.DTR)
	rts, _ := line.ParseDrive(rule.RTS)
	var hupcl line.Drive
	if rule.HUPCL == "on" {
		hupcl = line.DriveOn
	}
	for _, one := range []struct {
		key  string
		rule profile.Rule
	}{{"line", profile.Rule{Line: settings, Protocol: profile.Protocol(rule.Protocol)}}, {"dtr", profile.Rule{DTR: dtr}}, {"rts", profile.Rule{RTS: rts}}, {"hupcl", profile.Rule{HUPCL: hupcl}}, {"rs485", profile.Rule{RS485: line.RS485{On: rule.RS485.On}}}} {
		one.rule.Match.Path = g.String()
		if err := one.rule.CheckGateway(); err != nil {
			p.report(key+"."+one.key, "%v", err)
		}
	}
}

// StandbyMembers parses the standby list of a rule. If isOn is true and ids is empty, the rule trusts every
// member.
func (c Cluster) StandbyMembers(list []string) (isOn bool, ids []identity.NodeID, err error) {
	if len(list) == 1 {
		if on, ok := c.standbyWord(list[0]); ok {
			return on, nil, nil
		}
	}
	ids, err = c.Members(list)
	return len(ids) > 0, ids, err
}

// standbyWord reads an item of standby as true or false. A name of cluster.nodes comes first.
func (c Cluster) standbyWord(item string) (on, ok bool) {
	if _, isName := c.Nodes[item]; isName {
		return false, false
	}
	return spelling.Bool(item)
}

// isStandby reports whether key is a rule's standby.
func isStandby(key string) bool {
	return strings.HasPrefix(key, "devices.rules[") && strings.HasSuffix(key, "].standby")
}

// checkStandby checks the standby of a rule, which is at key.
func (c *Config) checkStandby(p *places, key string, rule Rule) {
	if rule.Standby != nil && len(rule.Standby) == 0 {
		p.report(key, "is empty; write true, list the members that may stand by, or remove it")
	}
	for i, item := range rule.Standby {
		if _, isWord := c.Cluster.standbyWord(item); !isWord {
			c.checkMember(p, fmt.Sprintf("%s[%d]", key, i), item)
		} else if len(rule.Standby) > 1 {
			p.report(key, "has %s in a list; write either true, false or members", item)
		}
	}
	if _, err := profile.ParseGateway(rule.Connect); err != nil && rule.Connect != "" {
		return // checkConnect reports it
	}
	r := profile.Rule{Match: profile.Match{Path: rule.Connect}, Name: rule.Name, CloseUnused: rule.CloseUnused, Hold: rule.Hold}
	r.Standby, r.StandbyNodes, _ = c.Cluster.StandbyMembers(rule.Standby) // wrong members are reported already
	if len(rule.Allow) == 0 {
		rule.Allow = c.Devices.DefaultAllow
	}
	r.Allow, _, _ = c.Cluster.RuleMembers(rule.Allow)
	r.AllowRead, _, _ = c.Cluster.RuleMembers(rule.AllowRead)
	if err := r.CheckStandby(); err != nil {
		p.report(key, "%v", err)
	}
}

func checkSilent(p *places, key string, r Rule) {
	if r.Expect != 0 && r.Expect < profile.MinExpect {
		p.report(key+".expect", "%v is too short; write at least %v", r.Expect, profile.MinExpect)
	}
	switch {
	case r.WhenSilent == "":
	case !profile.MayReplugUnasked(r.Kind):
		p.report(key+".when_silent", "the agent never replugs a %s by itself; remove it", r.Kind)
	case r.Expect == 0:
		p.report(key+".when_silent", "has no effect without expect; add that, such as expect: 30s, or remove this")
	}
}

// usb reads the mapping at the key usb of an attachment. Its link is optional.
func (w *walker) usb(n *yaml.Node, t reflect.Type, key string) any {
	file, ok := w.mapping(n, t, key).(map[string]any)
	if !ok {
		return nil
	}
	if file["link"] == nil {
		file["link"] = client.UsualLink
	}
	return file
}

func (c *Config) checkAttachments(p *places) {
	first := map[string]int{}
	for i, a := range c.Attachments {
		key := fmt.Sprintf("attachments[%d]", i)
		for _, err := range a.Check() {
			p.report(strings.TrimSuffix(key+"."+err.Key, "."), "%v", err)
		}
		where := a.Where()
		if where == "" || a.HasFreePort() {
			continue
		}
		if a.USB.Link == client.UsualLink {
			where = "the usual link for " + a.Device
		}
		if j, twice := first[where]; twice {
			p.report(key+"."+string(a.Kind()), "%s is also the place of attachments[%d]; remove one", where, j)
			continue
		}
		first[where] = i
	}
}
