package ser2net

import (
	"cmp"
	"errors"
	"fmt"
	"regexp"

	"github.com/serialspan/serialspan/mesh/spelling"
)

// Limits of a configuration, with all its included files. docs/reference/limits.md states them.
const (
	maxSize        = 1 << 20 // total bytes of the files
	maxExpanded    = 4 << 20 // bytes of all values, with references and defaults filled in
	maxNodes       = 150_000 // keys and values of YAML, or words of ser2net.conf
	maxConnections = 5000    // connections, plus rotators and other parts that get a note
	maxIncludes    = 5000    // files
	maxDepth       = 16      // nesting depth of includes
	maxText        = 4096    // bytes of one value that is translated
)

// errNoConnections means that there is nothing to import.
var errNoConnections = errors.New("it contains no ser2net connections")

// connection is a ser2net connection whose values have not been parsed yet.
type connection struct {
	name      string   // empty in ser2net.conf
	accepter  string   // such as "telnet(rfc2217),tcp,localhost,2000"
	connector string   // such as "serialdev,/dev/ttyS0,9600n81,local"
	options   []string // such as "kickolduser" or "max-connections=3"
	timeout   string
	disabled  bool
	defaults  map[string]string // the defaults that apply to this connection, by name
	notes     []string
	err       error // why the connection is left out of the import, or nil
}

// refuse leaves the connection out of the import because of err, unless err is nil. Only the first reason is kept.
func (c *connection) refuse(err error) {
	c.err = cmp.Or(c.err, err)
}

// reader collects the parts of a configuration, in the order of its files.
type reader struct {
	host        *host // if nil, the reader opens no files
	connections []connection
	notes       []string
	leftOut     []string // messages about parts other than connections that are not imported
	defaults    defaults
	defines     map[string]define
	marker      byte // the character that begins a reference: '*' in ser2net's YAML version 1, '=' in version 2
	// These record whether an include, or a default after an include, has been read. ser2net stops reading
	// a file at its first include, although its manual says that it continues.
	isAfterInclude, hasLateDefault bool

	size, expanded, nodes, includes, depth int
}

var (
	yamlLine = regexp.MustCompile(`(?m)^(%YAML|---(\s|$)|\s*(connection|define|default|include)s?:(\s|$))`)
	confLine = regexp.MustCompile(`(?m)^[^#\n]*:(raw|rawlp|telnet|on|off):`)
)

// read parses the main file, which is either YAML or in the format of ser2net.conf.
func (r *reader) read(data []byte) error {
	r.defines = map[string]define{}
	r.defaults.values = map[defaultKey]string{}
	text, err := r.decode(data)
	if err != nil {
		return err
	}
	if !yamlLine.MatchString(text) && confLine.MatchString(text) {
		err = r.readConf(text)
	} else {
		err = r.readYAML(text)
	}
	if err != nil || len(r.connections) > 0 {
		return err
	}
	if parts := append(r.leftOut, r.notes...); len(parts) > 0 {
		return fmt.Errorf("%w; %s", errNoConnections, oneLine(parts[0]))
	}
	return errNoConnections
}

// decode adds the size of a file to the total, checks the limit, and returns the file's text as UTF-8.
func (r *reader) decode(data []byte) (string, error) {
	r.size += len(data)
	if r.size > maxSize {
		return "", tooMuch(maxSize, "bytes")
	}
	return string(spelling.Text(data)), nil
}

// add appends a connection, with the defaults that are in force now.
func (r *reader) add(c connection) {
	c.defaults = r.defaults.inForce()
	c.refuse(r.defaults.err)
	for _, value := range c.defaults {
		r.expanded += len(value)
	}
	if len(c.accepter) > maxText || len(c.connector) > maxText {
		c.refuse(fmt.Errorf("its accepter or connector is longer than %d bytes", maxText))
	}
	if r.isAfterInclude || r.hasLateDefault {
		c.notes = append(c.notes, "it follows an include, or a default after one; ser2net 4.3 to 4.6 ignores that part of a file")
	}
	r.connections = append(r.connections, c)
}

// checkLimits returns an error once the configuration is too large.
func (r *reader) checkLimits() error {
	switch {
	case r.expanded > maxExpanded:
		return tooMuch(maxExpanded, "bytes after references and defaults are filled in")
	case r.nodes > maxNodes:
		return tooMuch(maxNodes, "keys and values")
	case len(r.connections)+len(r.leftOut)+len(r.notes) > maxConnections:
		return tooMuch(maxConnections, "connections and other parts")
	}
	return nil
}

func tooMuch(limit int, unit string) error {
	return fmt.Errorf("it has more than %d %s; import it in parts", limit, unit)
}

func (r *reader) addRotator(name string) {
	r.leftOut = append(r.leftOut, fmt.Sprintf("rotator %.60s: a SerialSpan port serves only one device; point clients at the ports of its connections", name))
}

func (r *reader) addAdmin() {
	r.notes = append(r.notes, `the admin port: has no equivalent; use "serialspan status" and "serialspan sessions"`)
}
