package ser2net

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"
	"strings"
)

// defaults holds the "default" statements that have been read so far. A default with a class takes
// precedence over one without.
type defaults struct {
	values map[defaultKey]string
	merged map[string]string // the cached result of inForce; nil after a change
	err    error             // the first invalid default; all later connections are left out, since it may affect them
}

type defaultKey struct{ class, name string }

// defaultClasses maps each default that the translation uses to the class in which ser2net looks it up.
var defaultClasses = func() map[string]string {
	classes := map[string]string{}
	for class, names := range map[string]string{
		"serialdev": "speed xonxoff rtscts local hangup-when-done rs485",
		"telnet":    "rfc2217 mode",
		"tcp":       "tcpd laddr",
		"ser2net": "kickolduser max-connections remaddr connback chardelay chardelay-scale chardelay-min chardelay-max " +
			"telnet-brk-on-sync banner signature openstr closestr closeon sendon mdns",
	} {
		for name := range strings.FieldsSeq(names) {
			classes[name] = class
		}
	}
	return classes
}()

// isTranslated reports whether the value of a default affects the generated configuration, and does not
// just add a note.
func isTranslated(name string) bool { return defaultClasses[name] != "" && unsupported[name] == "" }

// boolDefaults are the defaults whose value is true, false or a number.
var boolDefaults = strings.Fields("xonxoff rtscts local hangup-when-done rfc2217 kickolduser chardelay telnet-brk-on-sync mdns")

// ignoredDefaults have no effect on a connection that can be imported. They tune buffers and timers, or
// belong to gensios that are not imported.
var ignoredDefaults = strings.Fields(`nodelay reuseaddr drain_timeout custspeed uucplock flock drain_time char_drain_wait nobreak winsize delsock
	dev-to-net-bufsize net-to-dev-bufsize accepter-retry-time connector-retry-time timeout-on-os-queue
	mdns-sysattrs mdns-type mdns-domain mdns-host mdns-interface authdir authdir-admin pamauth pamauth-admin allowed-users
	mttl instreams ostreams sack_freq sack_delay max-channels CA cert key clientauth allow-authfail username password service
	use-child-auth enable-password enable-2fa con-timeout authenticated encrypted ack-timeout ack-retries shared-serial-alert
	deassert-CTS-DCD-DSR-on-connect require-password name type domain host interface nettype nostack mdnstimeout ignore-v6-link-local
	min-delay max-delay`)

func (d *defaults) set(class, name, value string) {
	if slices.Contains(ignoredDefaults, name) {
		return
	}

	if slices.Contains(boolDefaults, name) {
		n, err := strconv.Atoi(value)
		switch {
		case err == nil && n < 0 && name == "hangup-when-done": // the tty keeps its own setting
			value = "false"
		case err == nil:
			value = strconv.FormatBool(n != 0)
		case strings.EqualFold(value, "true"), strings.EqualFold(value, "false"):
			value = strings.ToLower(value)
		default:
			d.refuse(fmt.Errorf("the default %s is %.40q; use true or false", name, value))
		}
	}

	switch {
	case defaultClasses[name] == "":
		d.refuse(fmt.Errorf("the default %.40q is unknown; correct or remove it", name))
	case len(value) > maxText:
		d.refuse(fmt.Errorf("the default %s is longer than %d bytes", name, maxText))
	case name == "tcpd" && class == "": // ignored, because ser2net's own default for the class takes precedence
	default:
		d.values[defaultKey{class, name}] = value
		d.merged = nil
	}
}

func (d *defaults) remove(class, name string) {
	delete(d.values, defaultKey{class, name})
	d.merged = nil
}

func (d *defaults) refuse(err error) {
	d.err = cmp.Or(d.err, err)
}

// inForce returns the value of each default that is set. Callers must not change the map.
func (d *defaults) inForce() map[string]string {
	if d.merged != nil {
		return d.merged
	}
	d.merged = map[string]string{}
	for name, class := range defaultClasses {
		for _, key := range []defaultKey{{"", name}, {class, name}} {
			if value, ok := d.values[key]; ok {
				d.merged[name] = value
			}
		}
	}
	return d.merged
}
