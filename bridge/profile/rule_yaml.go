package profile

import (
	"cmp"
	"strconv"
	"strings"
	"time"

	"github.com/serialspan/serialspan/bridge/line"
	"github.com/serialspan/serialspan/mesh/identity"
)

// YAML returns the rule as an item of devices.rules, in one line. It omits an allow list that is AccessEmpty,
// which means the same as no list in a new rule.
func (r Rule) YAML() string {
	var keys yamlKeys
	if IsGateway(r.Match.Path) {
		keys.add("connect", strconv.Quote(r.Match.Path))
	} else {
		keys.add("match", r.Match.YAML())
	}
	if r.KeyFile != "" {
		keys.add("key_file", strconv.Quote(r.KeyFile))
	}

	for _, s := range r.Settings() {
		if s.Key == "standby" && len(r.StandbyNodes) > 0 {
			s.Value = yamlNodes(r.StandbyNodes)
		}
		keys.add(s.Key, s.yaml())
	}

	keys.addDrive("dtr", r.DTR)
	keys.addDrive("rts", r.RTS)
	keys.addDrive("hupcl", r.HUPCL)
	keys.add("rs485", yamlRS485(r.RS485))
	keys.add("modbus", r.Modbus.yaml())
	keys.add("when_silent", r.WhenSilent)
	keys.addFlag("close_unused", r.CloseUnused)

	switch {
	case r.Access == AccessAll:
		keys.add("allow", "all")
	case r.IsRestricted():
		keys.add("allow", cmp.Or(yamlNodes(r.Allow), "none"))
	}
	if r.AllMayRead {
		keys.add("allow_read", "all")
	} else {
		keys.add("allow_read", yamlNodes(r.AllowRead))
	}
	return "- " + keys.mapping()
}

// yaml returns the value in YAML, or "" if it is not set.
func (s Setting) yaml() string {
	option, _ := findOption(s.Key)
	_, isText := option.value.(field[string])
	mayLookLikeNumber := s.Key == "name" || s.Key == "kind" || (isText && option.Words == nil)
	if s.Value != "" && mayLookLikeNumber {
		return strconv.Quote(s.Value)
	}
	return s.Value
}

func yamlRS485(r line.RS485) string {
	var keys yamlKeys
	keys.addFlag("on", r.On)
	keys.addDrive("rts_on_send", r.RTSOnSend)
	keys.addDrive("rts_after_send", r.RTSAfterSend)
	keys.addDuration("before_send", r.BeforeSend)
	keys.addDuration("after_send", r.AfterSend)
	keys.addFlag("receive_during_send", r.ReceiveDuringSend)
	keys.addFlag("terminate", r.Terminate)
	return keys.mapping()
}

func (m Modbus) yaml() string {
	var keys yamlKeys
	keys.addDuration("timeout", m.Timeout)
	keys.addDuration("pause", m.Pause)
	keys.addFlag("echo", m.Echo)
	keys.add("unit_zero", m.UnitZero)
	keys.addDuration("connect_pause", m.ConnectPause)
	return keys.mapping()
}

// yamlNodes returns a list of quoted NodeIDs, or "" if there are none.
func yamlNodes(nodes []identity.NodeID) string {
	if len(nodes) == 0 {
		return ""
	}
	var items []string
	for _, node := range nodes {
		items = append(items, strconv.Quote(node.String()))
	}
	return "[" + strings.Join(items, ", ") + "]"
}

// yamlKeys collects the "key: value" pairs of a mapping. Its methods skip zero values.
type yamlKeys []string

func (k *yamlKeys) add(key, value string) {
	if value != "" {
		*k = append(*k, key+": "+value)
	}
}

func (k *yamlKeys) addFlag(key string, isSet bool) {
	if isSet {
		k.add(key, "true")
	}
}

func (k *yamlKeys) addDrive(key string, d line.Drive) {
	if d != line.DriveUnchanged {
		k.add(key, d.String())
	}
}

func (k *yamlKeys) addDuration(key string, d time.Duration) {
	if d != 0 {
		k.add(key, d.String())
	}
}

// mapping returns the pairs in braces, or "" if there are none.
func (k yamlKeys) mapping() string {
	if len(k) == 0 {
		return ""
	}
	return "{" + strings.Join(k, ", ") + "}"
}
