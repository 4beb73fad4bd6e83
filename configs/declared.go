package configs

import (
	"cmp"
	"fmt"
	"maps"
	"reflect"
	"regexp"
	"slices"

	"github.com/go-viper/mapstructure/v2"
	"github.com/spf13/viper"

	"github.com/serialspan/serialspan/bridge/profile"
	"github.com/serialspan/serialspan/registry/naming"
)

// maxDeclaredRule is the greatest size of a declared rule, in bytes. It has room for 1,000 NodeIDs.
const maxDeclaredRule = 64 << 10

// declaredKey is the key under which DeclaredRule checks a rule. Some checks depend on the key's form.
const declaredKey = "devices.rules[0]"

// declarablePath matches the ttys of built-in UARTs. It leaves out PTYs, virtual consoles, links, and USB ttys,
// whose numbers change.
var declarablePath = regexp.MustCompile(`^/dev/tty(S|AMA|AML|SC|THS|mxc)[0-9]{1,3}$`)

// declarableKeyFile matches the keys of ESPHome devices that the chart mounts from its Secret.
var declarableKeyFile = regexp.MustCompile(`^/etc/serialspan-keys/[-\w.]+[.]key$`)

// ruleKey matches the key of a rule in a message.
var ruleKey = regexp.MustCompile(`devices\.rules\[\d+]`)

// DeclaredRule reads the rule of the device name from YAML or JSON that is not part of the configuration. Its author
// may have no access to this host, so the rule cannot name a socket, or a file other than such a key. The environment has no effect.
//
// Each error is a *Problem whose Key begins with source. The rule is then incomplete.
func (c Config) DeclaredRule(name, source string, text []byte) (Rule, error) {
	where := newPlaces()
	rule := decodeDeclared(where, text)
	if err := naming.Check(name); err != nil {
		where.reportError(declaredKey+".name", err)
	} else if rule.Name != "" {
		where.report(declaredKey+".name", "cannot be set, because the device has the name %q", name).advise("remove it")
	}
	rule.Name = name
	rule.normalize()

	if where.err() == nil {
		checkDeclared(where, rule)
		c.Devices.Rules = []Rule{rule}
		c.checkRule(where, 0, firstRules{})
	}

	err := where.err()
	renameProblems(err, source)
	return rule, err
}

func decodeDeclared(where *places, text []byte) (rule Rule) {
	if len(text) > maxDeclaredRule {
		where.report(declaredKey, "has %d bytes", len(text)).advise("use at most %d", maxDeclaredRule)
		return rule
	}
	root, err := parse(text, "")
	if err != nil || root == nil {
		where.report(declaredKey, "is not a YAML mapping").advise("use the keys of an item of devices.rules")
		return rule
	}

	v := viper.New()
	values, _ := newWalker(where, "").value(root, reflect.TypeFor[Rule](), declaredKey, "").(map[string]any)
	err = cmp.Or(v.MergeConfigMap(values), v.UnmarshalExact(&rule, viper.DecodeHook(mapstructure.TextUnmarshallerHookFunc())))
	where.reportError(declaredKey, err)
	return rule
}

// checkDeclared reports what a configured rule may do, but a declared one may not.
func checkDeclared(where *places, rule Rule) {
	if g, _ := profile.ParseGateway(rule.Connect); g.Network == "unix" {
		where.report(declaredKey+".connect", "cannot be a UNIX socket").advise("publish it in the host's own configuration")
	}
	if rule.KeyFile != "" && !declarableKeyFile.MatchString(rule.KeyFile) { // the value is not quoted, because it may be the key
		where.report(declaredKey+".key_file", "is not a file of the agents' Secret").advise("use /etc/serialspan-keys/NAME.key")
	}

	switch m := rule.Match; {
	case m.Path != "" && !declarablePath.MatchString(m.Path):
		where.report(declaredKey+".match.path", "%q is not a built-in serial port", m.Path).
			advise("use a path such as /dev/ttyS1, or match a USB adapter by its IDs")
	case m != profile.Match{} && m.Serial+m.Port+m.Path == "": // two adapters could swap names when the host loses its state
		where.report(declaredKey+".match", "can match several adapters").advise("add serial, port or path")
	}
}

// renameProblems makes the problems in err name source instead of declaredKey. Their lines are those of a generated text.
func renameProblems(err error, source string) {
	switch err := err.(type) {
	case *Problem:
		err.Source, err.Line, err.Key = "", 0, ruleKey.ReplaceAllLiteralString(cmp.Or(err.Key, declaredKey), source)
	case interface{ Unwrap() []error }:
		for _, one := range err.Unwrap() {
			renameProblems(one, source)
		}
	}
}

// WithDeclared returns a copy of c with more rules after those of devices.rules. sources has an item for each
// rule, which Place and NameDeclared use instead of the rule's key.
func (c Config) WithDeclared(rules []Rule, sources []string) Config {
	if len(rules) == 0 {
		return c
	}

	declared := map[string]string{}
	maps.Copy(declared, c.DeclaredAt)
	for i, source := range sources {
		declared[fmt.Sprintf("devices.rules[%d]", len(c.Devices.Rules)+i)] = source
	}
	c.DeclaredAt, c.Devices.Rules = declared, slices.Concat(c.Devices.Rules, rules)
	return c
}

// NameDeclared replaces the keys of declared rules in a message with their sources.
func (c Config) NameDeclared(text string) string {
	if len(c.DeclaredAt) == 0 {
		return text
	}
	return ruleKey.ReplaceAllStringFunc(text, func(key string) string { return cmp.Or(c.DeclaredAt[key], key) })
}
