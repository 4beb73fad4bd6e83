package configs

import (
	"cmp"
	"fmt"
	"net"
	"net/netip"
	"path/filepath"
	"reflect"
	"regexp"
	"runtime"
	"strconv"
	"strings"

	"go.yaml.in/yaml/v3"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/bridge/line"
	"github.com/serialspan/serialspan/bridge/profile"
	"github.com/serialspan/serialspan/mesh/identity"
	"github.com/serialspan/serialspan/mesh/problem"
	"github.com/serialspan/serialspan/mesh/spelling"
	"github.com/serialspan/serialspan/registry/naming"
)

// kubeSpanPort is the UDP port of KubeSpan in Talos. An agent on this port would receive KubeSpan's packets.
const kubeSpanPort = 51820

// maxAdvertise is how many addresses fit into a node record.
const maxAdvertise = 8

// Validate checks a configuration that was built in code, as Load does for files, and returns every Problem.
func (c Config) Validate() error {
	where := newPlaces()
	where.at[""] = place{source: c.File} // all problems get this place, because only Load knows line numbers
	c.check(where)
	return where.err()
}

// fillDefaults sets missing defaults, and resolves relative paths against the directory of the file.
func (c *Config) fillDefaults() {
	dir := DefaultDir()
	if c.File != "" {
		dir = filepath.Dir(c.File)
	}
	if c.Node.Labels == nil {
		c.Node.Labels = map[string]string{}
	}
	c.Control.Mode = cmp.Or(c.Control.Mode, 0o660)
	c.Node.StateDir = resolvePath(dir, c.Node.StateDir)
	c.Node.IdentityFile = resolvePath(dir, c.Node.IdentityFile)
	c.Cluster.SecretFile = resolvePath(dir, c.Cluster.SecretFile)
	c.Control.Socket = resolvePath(dir, c.Control.Socket)
	c.HTTP.TokenFile = resolvePath(dir, c.HTTP.TokenFile)
	c.HTTP.AdminTokenFile = resolvePath(dir, c.HTTP.AdminTokenFile)
	c.Devices.ProfilesDir = resolvePath(dir, c.Devices.ProfilesDir)
	for i := range c.Devices.Rules {
		c.Devices.Rules[i].KeyFile = resolvePath(dir, c.Devices.Rules[i].KeyFile)
	}
}

func resolvePath(dir, path string) string {
	if path == "" || filepath.IsAbs(path) {
		return path
	}
	return filepath.Join(dir, path)
}

// JoinAddress checks an address of the form HOST[:PORT], and adds the default port if it has none. It also
// accepts a WebSocket URL.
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
			return "", fmt.Errorf("parse address %q: expected HOST or HOST:PORT, with IPv6 addresses in brackets", s)
		}
	}

	n, err := strconv.ParseUint(port, 10, 16)
	if err != nil || n == 0 || host == "" || strings.ContainsAny(host, "/@[] \t\n") {
		return "", fmt.Errorf("parse address %q: expected HOST or HOST:PORT", s)
	}
	if n == kubeSpanPort {
		return "", problem.Advise(fmt.Errorf("parse address %q: port %d is reserved for KubeSpan", s, kubeSpanPort),
			fmt.Sprintf("use the member's SerialSpan port, %d by default", DefaultPort))
	}
	return net.JoinHostPort(host, port), nil
}

func (c *Config) check(p *places) {
	checkNodeName(p, "node.name", c.Node.Name)
	for key, value := range c.Node.Labels {
		if !labelPattern.MatchString(key) {
			p.report("node.labels."+key, "is not a valid label key").advise("use up to 63 lower-case letters, digits and . _ / -")
		}
		if len(value) > maxLabelValue {
			p.report("node.labels."+key, "is %d bytes long", len(value)).advise("use at most %d", maxLabelValue)
		}
	}
	if len(c.Node.Labels) > maxLabels {
		p.report("node.labels", "has %d labels", len(c.Node.Labels)).advise("use at most %d", maxLabels)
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

// The limits of labels, which must fit into a registry entry.
const (
	maxLabels     = 16
	maxLabelValue = 63 // bytes
)

var labelPattern = regexp.MustCompile(`^[a-z0-9]([a-z0-9._/-]{0,61}[a-z0-9])?$`)

func checkNodeName(p *places, key, name string) {
	if err := naming.Check(name); err != nil {
		p.reportError(key, fmt.Errorf("%q is not a valid name: %w", name, err))
	}
}

func required(p *places, key, value string) {
	if value == "" {
		p.report(key, "is empty").advise("set a path, or remove the key to use the default")
	}
}

func (c *Config) checkMesh(p *places) {
	for i, host := range c.Cluster.Join {
		if _, err := JoinAddress(host); err != nil {
			p.reportError(fmt.Sprintf("cluster.join[%d]", i), err)
		}
	}

	host, port, err := net.SplitHostPort(c.Mesh.Listen)
	n, portErr := strconv.ParseUint(port, 10, 16)
	isValid := err == nil && portErr == nil && isEmptyOrIP(host)
	if !isValid {
		p.report("mesh.listen", "%q is not a valid UDP address", c.Mesh.Listen).advise("use \":%d\" or \"IP:PORT\"", DefaultPort)
	} else if n == kubeSpanPort {
		p.report("mesh.listen", "port %d is reserved for KubeSpan", n).advise("use a different port, such as the default \":%d\"", DefaultPort)
	}

	c.checkRoles(p)
	for i, addr := range c.Mesh.Advertise {
		key := fmt.Sprintf("mesh.advertise[%d]", i)
		switch {
		case addr.Port() == kubeSpanPort:
			p.report(key, "port %d is reserved for KubeSpan", kubeSpanPort).advise("advertise the port that reaches this agent")
		case addr.Port() == 0 || !addr.Addr().IsValid() || addr.Addr().IsUnspecified() || addr.Addr().IsMulticast():
			p.report(key, "%s cannot be reached", addr).advise("use the IP:PORT at which other hosts reach this one")
		case i >= maxAdvertise:
			p.report(key, "at most %d addresses are allowed", maxAdvertise).advise("remove this one")
		}
	}
}

func isIP(s string) bool {
	_, err := netip.ParseAddr(s)
	return err == nil
}

// isEmptyOrIP reports whether host is valid in a listen address, where "" means all addresses.
func isEmptyOrIP(host string) bool { return host == "" || isIP(host) }

var (
	usbID        = regexp.MustCompile(`^[0-9a-f]{4}$`)
	usbInterface = regexp.MustCompile(`^[0-9a-f]{2}(\.(0|[1-9][0-9]?))?$`)
)

// firstRules maps each profile.Match and each gateway address to the index of the first rule that uses it.
type firstRules map[any]int

// earlier returns the index of an earlier rule with the same match or gateway address. If there is none,
// it records i as the first such rule.
func (f firstRules) earlier(what any, i int) (j int, ok bool) {
	j, ok = f[what]
	if !ok {
		f[what] = i
	}
	return j, ok
}

// unsupportedMatchKeys returns the keys that are set in m, but that the operating system provides no value
// for. A rule with such a key would never match, so its allow list would be ignored too.
func unsupportedMatchKeys(goos string, m profile.Match) (keys []string) {
	for _, field := range [...]struct{ key, value string }{
		{"vid", m.VID}, {"pid", m.PID}, {"product", m.Product}, {"manufacturer", m.Manufacturer},
		{"interface", m.Interface}, {"driver", m.Driver}, {"serial", m.Serial}, {"port", m.Port},
	} {
		isSupported := goos == "linux" || (goos == "windows" && field.key != "manufacturer")
		if !isSupported && field.value != "" {
			keys = append(keys, field.key)
		}
	}
	return keys
}

// checkRule checks the syntax of rule i, and calls profile.Rule.Problems to check its meaning. first holds
// the earlier rules, to detect duplicates.
func (c *Config) checkRule(p *places, i int, first firstRules) {
	rule := c.Devices.Rules[i]
	key := fmt.Sprintf("devices.rules[%d]", i)
	if rule.Match != (profile.Match{}) {
		if rule.Connect != "" {
			p.report(key+".connect", "a rule needs either connect or match, not both").advise("remove one, or use two rules")
		} else if j, ok := first.earlier(rule.Match, i); ok {
			p.report(key+".match", "duplicates devices.rules[%d], which is tried first", j).advise("remove one")
		}
	} else if g, err := profile.ParseGateway(rule.Connect); err == nil {
		if j, ok := first.earlier(g.Endpoint(), i); ok {
			p.report(key+".connect", "uses the same gateway as devices.rules[%d]", j).advise("remove one")
		}
	}

	for _, field := range []struct {
		key, value string
		pattern    *regexp.Regexp
		want       string
	}{
		{"vid", rule.Match.VID, usbID, `4 hexadecimal digits such as "0658"`},
		{"pid", rule.Match.PID, usbID, `4 hexadecimal digits such as "0200"`},
		{"interface", rule.Match.Interface, usbInterface, `2 hexadecimal digits such as "00", or "00.2" (in quotes) to select one of several ttys`},
		{"port", rule.Match.Port, usbPortPath, usbPortForm},
	} {
		if field.value != "" && !field.pattern.MatchString(field.value) {
			p.report(key+".match."+field.key, "%q is not valid", field.value).advise("use %s", field.want)
		}
	}
	for _, unknown := range unsupportedMatchKeys(runtime.GOOS, rule.Match) {
		p.report(key+".match."+unknown, "is not available on this system, so the rule would match nothing").advise("remove it, or match by path")
	}
	if path := rule.Match.Path; profile.IsGateway(path) {
		p.report(key+".match.path", "%q is a gateway", path).advise("use connect: %q instead of match", path)
	} else if path != "" && !isPortPath(path) {
		p.report(key+".match.path", "%q must be %s", path, portPathForm)
	}

	parsed := c.parseRule(p, key, rule)
	if len(rule.AllowRead) > 0 && rule.Allow == nil && c.Devices.DefaultAllow == nil {
		p.report(key+".allow_read", "has no effect without allow, because every member can already open the device").advise("add allow, or remove this key")
	}
	if parsed.Standby && len(rule.Allow) == 0 { // with standby, the length limit applies to the default list too
		parsed.Allow, _, _ = c.Cluster.RuleMembers(c.Devices.DefaultAllow)
	}
	for _, found := range parsed.Problems(c.Node.Name) {
		hasBadAddress := rule.Connect != "" && parsed.Match.Path == ""
		needsAddress := found.Object == "match" || found.Object == "standby"
		if !hasBadAddress || !needsAddress {
			p.report(key+"."+found.Object, "%s", found.Cause).advise("%s", found.Next)
		}
	}
}

// BridgeRule converts an item of devices.rules to the form that the bridge uses, with the names of
// cluster.nodes resolved. It fails if a value cannot be parsed.
func (c Config) BridgeRule(r Rule) (profile.Rule, error) {
	p := newPlaces()
	return c.parseRule(p, "rule", r), p.err()
}

// parseRule converts the rule at key. It reports the values that it cannot parse, and leaves them out.
func (c *Config) parseRule(p *places, key string, r Rule) profile.Rule {
	levels := map[string]line.Drive{"": line.DriveUnchanged, "on": line.DriveOn, "off": line.DriveOff}
	result := profile.Rule{
		Match: r.Match, Name: r.Name, Kind: r.Kind, DTR: levels[r.DTR], RTS: levels[r.RTS], HUPCL: levels[r.HUPCL],
		CloseUnused: r.CloseUnused, Modbus: profile.Modbus(r.Modbus), WhenSilent: r.WhenSilent, KeyFile: r.KeyFile,
		RS485: line.RS485{
			On: r.RS485.On, RTSOnSend: levels[r.RS485.RTSOnSend], RTSAfterSend: levels[r.RS485.RTSAfterSend],
			BeforeSend: r.RS485.BeforeSend, AfterSend: r.RS485.AfterSend,
			ReceiveDuringSend: r.RS485.ReceiveDuringSend, Terminate: r.RS485.Terminate,
		},
	}
	result = profile.Choice{Options: r.options()}.Over(result)

	if g, err := profile.ParseGateway(r.Connect); err == nil {
		result.Match.Path = g.String()
	} else if r.Connect != "" {
		p.reportError(key+".connect", err)
	}
	p.reportError(key+".line", result.Line.UnmarshalText([]byte(r.Line)))

	result.Allow, result.Access = c.checkRuleList(p, key+".allow", r.Allow)
	readers, access := c.checkRuleList(p, key+".allow_read", r.AllowRead)
	result.AllowRead = readers
	result.AllMayRead = access == profile.AccessAll
	c.checkStandby(p, key+".standby", r)
	result.Standby, result.StandbyNodes, _ = c.Cluster.StandbyMembers(r.Standby) // checkStandby reports the error
	return result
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

// standbyWord parses an item of a standby list as a boolean. An alias in cluster.nodes with the same name
// takes precedence.
func (c Cluster) standbyWord(item string) (on, ok bool) {
	if _, isName := c.Nodes[item]; isName {
		return false, false
	}
	return spelling.Bool(item)
}

// isStandby reports whether key is the standby list of a rule.
func isStandby(key string) bool {
	return strings.HasPrefix(key, "devices.rules[") && strings.HasSuffix(key, "].standby")
}

// checkStandby checks the standby list of a rule. key is the key of that list.
func (c *Config) checkStandby(p *places, key string, rule Rule) {
	if rule.Standby != nil && len(rule.Standby) == 0 {
		p.report(key, "is empty").advise("set it to true, list the members that may stand by, or remove it")
	}
	if isOn, _, _ := c.Cluster.StandbyMembers(rule.Standby); isOn && c.Mesh.Leaf {
		p.report(key, "%s", LeafCannotStandBy).advise("remove one of the two keys")
	}
	for i, item := range rule.Standby {
		if _, isWord := c.Cluster.standbyWord(item); !isWord {
			c.checkMember(p, fmt.Sprintf("%s[%d]", key, i), item)
		} else if len(rule.Standby) > 1 {
			p.report(key, "cannot combine %s with other items", item).advise("use true, false or a list of members")
		}
	}
}

// usb reads the "usb" mapping of an attachment. If the mapping has no link, usb sets the default link.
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
			p.report(strings.TrimSuffix(key+"."+err.Key, "."), "%s", err.Text).advise("%s", err.Next)
		}

		where := a.Where()
		if where == "" || a.HasFreePort() {
			continue
		}
		if a.USB.Link == client.UsualLink {
			where = "the default link for " + a.Device
		}
		if j, twice := first[where]; twice {
			p.report(key+"."+string(a.Kind()), "%s is already used by attachments[%d]", where, j).advise("remove one")
			continue
		}
		first[where] = i
	}
}
