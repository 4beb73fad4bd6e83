package logrepeat

import (
	"context"
	"log/slog"
	"net"
	"regexp"
)

type (
	faultKey  struct{}
	uniqueKey struct{}
)

// WithFault returns a context for logging a fault whose attributes vary between repeats. Lines with the same
// message, id and cause count as repeats.
func WithFault(ctx context.Context, id, cause string) context.Context {
	return context.WithValue(ctx, faultKey{}, fault{id: id, cause: cause})
}

// WithUnique returns a context for logging a line that is neither a repeat nor a recovery.
func WithUnique(ctx context.Context) context.Context {
	return context.WithValue(ctx, uniqueKey{}, true)
}

// sourcePort matches the local port in the text of a net.OpError, as in "read udp 10.0.0.2:40312->10.0.0.1:53".
var sourcePort = regexp.MustCompile(`:\d+->`)

// fault holds the parts of a line that are compared to recognise a repeat.
type fault struct {
	id    string // what has failed
	cause string // why it has failed
}

// with returns f, extended by an attribute.
func (f fault) with(a slog.Attr) fault {
	switch a.Key {
	case "session", "lost", "sent", "received", "bytes":
		// These differ in each attempt.
	case "err", "reason":
		f.cause += "\x00" + sourcePort.ReplaceAllString(a.Value.String(), "->")
	case "address":
		f.id += "\x00" + withoutPort(a.Value.String()) // a client reconnects from a different port
	default:
		f.id += "\x00" + a.String()
	}
	return f
}

func withoutPort(address string) string {
	host, _, err := net.SplitHostPort(address)
	if err != nil {
		return address
	}
	return host
}

// isFault reports whether a line reports a fault.
func isFault(ctx context.Context, r slog.Record) bool {
	if r.Level >= slog.LevelWarn || ctx.Value(faultKey{}) != nil {
		return true
	}

	for a := range r.Attrs {
		if a.Key == "err" && a.Value.Any() != nil {
			return true
		}
	}
	return false
}
