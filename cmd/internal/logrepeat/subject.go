package logrepeat

import (
	"log/slog"
	"strings"
)

// Subject identifies the device, attachment and host that a line is about. The zero value stands for the daemon
// itself. Subjects are comparable.
type Subject struct {
	device, attachment, node string
}

// With returns s, extended by those attributes that name a device, an attachment or a host.
func (s Subject) With(attrs ...slog.Attr) Subject {
	for _, a := range attrs {
		switch a.Key {
		case "device":
			s.device, _, _ = strings.Cut(a.Value.String(), "@") // a consumer may use NAME@HOST
		case "attachment":
			s.attachment = a.Value.String()
		case "node":
			s.node = a.Value.String()
		}
	}
	return s
}

// WithRecord returns s, extended by the attributes of r.
func (s Subject) WithRecord(r slog.Record) Subject {
	for a := range r.Attrs {
		s = s.With(a)
	}
	return s
}

// affects reports whether a line about s may announce the end of a fault of other.
func (s Subject) affects(other Subject) bool {
	if s.device != other.device || conflict(s.attachment, other.attachment) {
		return false
	}

	// Lines without a device identify a host by its name, its ID or its short ID, so hosts cannot be compared.
	return s.device == "" || !conflict(s.node, other.node)
}

// conflict reports whether two names are both known and different.
func conflict(a, b string) bool { return a != "" && b != "" && a != b }
