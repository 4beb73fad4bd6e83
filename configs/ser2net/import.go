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
	Notes       []string // about the whole file
	// Differences says what single connections do otherwise now. Each line begins with the
	// connection's name. Attachments has the same as comments.
	Differences []string
	// LeftOut has a line with the reason for each connection, or other part that serves clients,
	// that is not translated. A disabled connection is not among them.
	LeftOut []string
}

// Move says where a connection of ser2net is now.
type Move struct {
	Was    string // "con0096"
	Port   string // its network port as ser2net had it
	Path   string // of its tty
	Device string
	Now    string // to which clients connect now; empty: it was not translated, and a comment says why
}

// Read translates a configuration of ser2net for the machine called node. match returns the
// match of a rule for a tty. It can name the stick there, so that the rule still fits when
// the stick gets another tty. Read opens no file, and names the included ones in a note.
func Read(data []byte, node string, match func(path string) string) (Import, error) {
	return (&reader{}).translate(data, node, match)
}

// ReadFile is Read for a file of the ser2net on this machine. It also reads the included files, and
// the files in /etc that say what localhost is and whom TCP wrappers refuse. It looks at ctx
// between files.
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

// maxPublished is the number of devices that the registry takes from one node.
const maxPublished = 256

// commonNotes returns the differences that no word of the configuration causes.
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

// Document returns the whole as a file's text.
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
