package ser2net

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"unicode"
)

// layer is one gensio in a stack, such as "telnet(rfc2217)". kind is its type, and args are the options in
// its parentheses.
type layer struct {
	kind   string
	args   []string
	family string // the address family of all the layer's addresses; see leadingFamily
}

// transports are the gensios that come last in a stack. An address follows them.
var transports = strings.Fields("tcp udp sctp unix unixdgram unixseq stdio pty serialdev sdev dev file ipmisol echo dummy conacc mdns sound cm108gpio")

// filters are the gensios that run on top of another gensio.
var filters = strings.Fields("telnet ssl certauth mux msgdelim relpkt ratelimit chardelay trace perf xlt keepopen script kiss ax25 afskmdm")

// split splits a gensio stack into its layers and its address. For example,
// "telnet(rfc2217),tcp(nodelay),localhost,2000" has the layers telnet and tcp, and the rest
// "localhost,2000". If the stack names no transport, a path implies serialdev, and anything else implies
// tcp.
func split(text string) (layers []layer, rest string, err error) {
	for {
		text = strings.TrimLeftFunc(text, unicode.IsSpace)
		n := strings.IndexAny(text+",", "(,")
		l := layer{kind: text[:n]}
		if family, after, _ := strings.Cut(text, ",tcp,"); family == "ipv4" || family == "ipv6" {
			return append(layers, layer{kind: "tcp", family: family}), family + "," + after, nil
		}
		switch {
		case strings.HasPrefix(text, "/"):
			return append(layers, layer{kind: "serialdev"}), text, nil
		case !slices.Contains(transports, l.kind) && !slices.Contains(filters, l.kind):
			return append(layers, layer{kind: "tcp", family: leadingFamily(text)}), text, nil
		}

		text = text[n:]
		if strings.HasPrefix(text, "(") {
			args, after, closed := strings.Cut(text[1:], ")")
			l.args, err = fields(args, ",")
			isCommaOrEnd := after == "" || after[0] == ','
			if err != nil || !closed || !isCommaOrEnd {
				return nil, "", fmt.Errorf("cannot parse the parentheses after %s; use %[1]s(OPTION,OPTION) followed by a comma", l.kind)
			}
			text = after
		}

		layers = append(layers, l)
		text = strings.TrimPrefix(text, ",")
		if slices.Contains(transports, l.kind) {
			return layers, strings.TrimLeftFunc(text, unicode.IsSpace), nil
		}
	}
}

// leadingFamily returns the address family at the start of an address list, or "". That family applies to
// the whole list, unless the list follows "tcp,".
func leadingFamily(text string) string {
	if family, _, _ := strings.Cut(text, ","); family == "ipv4" || family == "ipv6" {
		return family
	}
	return ""
}

// fields splits text at white space and at the separators. Quotes keep a word together.
func fields(text, separators string) (words []string, err error) {
	var word strings.Builder
	var quote rune
	for _, c := range text + " " {
		switch {
		case c == quote && quote != 0:
			quote = 0
		case quote != 0:
			word.WriteRune(c)
		case c == '"' || c == '\'':
			quote = c
		case !unicode.IsSpace(c) && !strings.ContainsRune(separators, c):
			word.WriteRune(c)
		case word.Len() > 0:
			words = append(words, word.String())
			word.Reset()
		}
	}

	if quote != 0 {
		return nil, errors.New("a quote is not closed")
	}
	return words, nil
}

// setting is an option of the form NAME or NAME=VALUE.
type setting struct {
	word        string
	name, value string // name is converted to lower case
	hasValue    bool
}

func settingOf(word string) setting {
	name, value, hasValue := strings.Cut(word, "=")
	return setting{word, strings.ToLower(name), value, hasValue}
}

// bool reads a boolean in any letter case. The name alone means true.
func (s setting) bool() (bool, error) {
	switch {
	case !s.hasValue, slices.Contains([]string{"true", "1", "yes", "on"}, strings.ToLower(s.value)):
		return true, nil
	case slices.Contains([]string{"false", "0", "no", "off"}, strings.ToLower(s.value)):
		return false, nil
	}
	return false, fmt.Errorf("%s is %.40q; use true or false", s.name, s.value)
}

// number reads a number as C does: 0x10 and 020 are 16.
func (s setting) number() (int, error) {
	n, err := strconv.ParseUint(s.value, 0, 31)
	if err != nil || strings.ContainsAny(s.value, "_oO") {
		return 0, fmt.Errorf("%s is %.40q; use a number", s.name, s.value)
	}
	return int(n), nil
}

// check returns an error for the first argument whose name is not in the space-separated list names. The
// error does not quote the value, which may be a password.
func (l layer) check(names string) error {
	for _, arg := range l.args {
		if name := settingOf(arg).name; !slices.Contains(strings.Fields(names), name) {
			return fmt.Errorf("the option %.40q of %s is unknown or has no equivalent", name, l.kind)
		}
	}
	return nil
}

// arg returns the layer's last argument with the given name.
func (l layer) arg(name string) (s setting, found bool) {
	for _, arg := range slices.Backward(l.args) {
		s = settingOf(arg)
		if s.name == name {
			return s, true
		}
	}
	return setting{}, false
}

// checkOff returns an error if one of the named boolean arguments is on.
func (l layer) checkOff(names ...string) error {
	for _, name := range names {
		s, found := l.arg(name)
		if !found {
			continue
		}
		if on, err := s.bool(); on || err != nil {
			return cmp.Or(err, fmt.Errorf("the option %q of %s has no equivalent", name, l.kind))
		}
	}
	return nil
}

// hasRFC2217 reports whether a telnet layer has RFC 2217 enabled. usualMode is "server" in an accepter, and "client" in a
// connector. The other mode is an error.
func (l layer) hasRFC2217(defaults map[string]string, usualMode string) (bool, error) {
	if err := l.check("rfc2217 winsize readbuf writebuf drain_timeout mode"); err != nil {
		return false, err
	}

	s, _ := l.arg("mode")
	if mode := cmp.Or(s.value, defaults["mode"], usualMode); !strings.EqualFold(mode, usualMode) {
		return false, fmt.Errorf("telnet with mode=%.40q has no equivalent here; use mode=%s", mode, usualMode)
	}

	if s, found := l.arg("rfc2217"); found {
		return s.bool()
	}
	return defaults["rfc2217"] == "true", nil
}

// endpoint is an item of a list of addresses: [FAMILY,][HOST,]PORT.
type endpoint struct{ family, host, port string }

// endpoints parses a list of endpoints. Only the last item can omit the host.
func endpoints(text string) (all []endpoint) {
	words := strings.FieldsFunc(text, func(c rune) bool { return c == ',' })
	for len(words) > 0 {
		var e endpoint
		first := strings.TrimSpace(words[0])
		isFamily := first == "ipv4" || first == "ipv6" || first == "ipv6n4"
		if len(words) > 1 && isFamily {
			e.family = first
			words = words[1:]
		}
		if len(words) > 1 {
			e.host = strings.TrimSpace(words[0])
			words = words[1:]
		}
		e.port = strings.TrimSpace(words[0])
		words = words[1:]
		all = append(all, e)
	}
	return all
}
