package ser2net

import (
	"context"
	"fmt"
	"slices"
	"strings"
)

// Import is a configuration of ser2net, translated for serialspan.yaml.
type Import struct {
	Rules       string // items of devices.rules
	Attachments string // items of attachments
	Moves       []Move
	Notes       []string // notes that concern the whole file
	// Differences lists how individual connections behave differently after the import. Each line begins
	// with the connection's name. Attachments contains the same notes as comments.
	Differences []string
	// LeftOut has one line, with the reason, for each connection that was not translated. It also lists
	// other untranslated parts that serve clients, such as rotators. It does not list disabled
	// connections.
	LeftOut []string
}

// Move describes what a ser2net connection was translated to.
type Move struct {
	Was    string // the connection's name in ser2net, such as "con0096"
	Port   string // the connection's accepter in ser2net
	Path   string // the path of the connection's tty, or the address of its gateway
	Device string
	Now    string // where clients connect now; empty if the connection was not translated (a comment says why)
}

// Read translates a ser2net configuration for the host whose name is node. match returns the value of a
// rule's "match" key for a tty. It may identify the stick at that path, so that the rule still matches
// when the stick gets a different tty. Read opens no files. It only reports the files that data includes.
func Read(data []byte, node string, match func(path string) string) (Import, error) {
	return (&reader{}).translate(data, node, match)
}

// ReadFile is like Read, for the file of a ser2net on this host. It also reads the included files, and the
// files in /etc that define localhost and the rules of TCP wrappers. It checks ctx between files.
func ReadFile(ctx context.Context, file, node string, match func(path string) string) (Import, error) {
	data, err := readLimited(file)
	if err != nil {
		return Import{}, err
	}
	return (&reader{host: inspect(ctx, "/etc")}).translate(data, node, match)
}

func (r *reader) translate(data []byte, node string, match func(path string) string) (Import, error) {
	if err := r.read(data); err != nil {
		return Import{}, err
	}

	w := writer{node: node, match: match, rules: map[string]*rule{}, names: map[string]int{}, known: map[string]bool{}, listeners: map[string][]usedListener{}}
	ports, rules := make([]port, len(r.connections)), make([]*rule, len(r.connections))
	for i, c := range r.connections {
		ports[i].connection = c
		rules[i], ports[i].err = w.admit(&ports[i], r.host)
		if w.attachments > maxAttachments || w.sources > maxNodes {
			return Import{}, fmt.Errorf("it has more than %d listen addresses or %d client addresses; import it in parts", maxAttachments, maxNodes)
		}
	}

	var ruleItems, attachmentItems strings.Builder
	for _, rule := range w.order {
		rule.write(&ruleItems)
	}
	for i := range ports {
		w.writePort(&attachmentItems, &ports[i], rules[i])
	}
	w.out.Rules = ruleItems.String()
	w.out.Attachments = attachmentItems.String()

	if len(w.order) > maxPublished {
		r.notes = append(r.notes, fmt.Sprintf("there are %d devices, but a host can publish at most %d at a time", len(w.order), maxPublished))
	}
	for _, text := range r.leftOut {
		w.out.LeftOut = append(w.out.LeftOut, oneLine(text))
	}
	for _, text := range slices.Concat(r.leftOut, r.notes, commonNotes(ports)) {
		w.out.Notes = append(w.out.Notes, oneLine(text))
	}
	return w.out, nil
}

// maxPublished is the maximum number of devices that the registry accepts from one host.
const maxPublished = 256

// commonNotes returns the differences from ser2net that are reported once for the whole file, not for each
// connection.
func commonNotes(ports []port) (notes []string) {
	if slices.ContainsFunc(ports, func(p port) bool { return p.err == nil }) {
		notes = append(notes, `all devices: every member of the cluster can attach them by name; "allow" in a rule limits that`,
			"all devices: DTR and RTS stay on when the last client disconnects",
			"all ports: a refused client gets no message, and bytes are forwarded immediately unless chardelay is set")
	}
	if slices.ContainsFunc(ports, func(p port) bool { return p.err == nil && p.kick && p.maxClients == 1 }) {
		notes = append(notes, "kickolduser: a new client replaces the old one when it sends, or after 2 s")
	}
	return notes
}

// Document returns the notes, rules and attachments as the text of a configuration file.
func (i Import) Document() string {
	var b strings.Builder
	for _, note := range i.Notes {
		b.WriteString("# " + note + "\n")
	}
	indented := func(key, items, indent string) {
		if items == "" {
			return
		}
		b.WriteString(key)
		for line := range strings.Lines(items) {
			b.WriteString(indent + line)
		}
	}
	indented("devices:\n  rules:\n", i.Rules, "    ")
	indented("attachments:\n", i.Attachments, "  ")
	return b.String()
}

// HasAttachments reports whether Attachments has more than comments.
func (i Import) HasAttachments() bool {
	return slices.ContainsFunc(i.Moves, func(m Move) bool { return m.Now != "" })
}
