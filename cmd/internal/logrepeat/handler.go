package logrepeat

import (
	"context"
	"log/slog"
)

// Handler passes lines on to another handler, and merges the repeats of faults. It is safe for concurrent use.
type Handler struct {
	next    slog.Handler
	counter *counter
	subject Subject // from the attributes of WithAttrs
	fault   fault   // from the attributes of WithAttrs
}

// New returns a Handler that writes to next.
func New(next slog.Handler) *Handler {
	return &Handler{next: next, counter: &counter{series: map[string]*series{}}}
}

// Flush writes the pending counts of a logger that uses a Handler. Call it before the daemon exits.
func Flush(log *slog.Logger) {
	if h, ok := log.Handler().(*Handler); ok {
		h.counter.end(func(Subject) bool { return true })
	}
}

// Enabled implements slog.Handler.
func (h *Handler) Enabled(ctx context.Context, level slog.Level) bool {
	return h.next.Enabled(ctx, level)
}

// Handle writes the line, unless it repeats a fault.
func (h *Handler) Handle(ctx context.Context, r slog.Record) error {
	if h.Enabled(ctx, slog.LevelDebug) || ctx.Value(uniqueKey{}) != nil {
		return h.next.Handle(ctx, r)
	}

	subject := h.subject.WithRecord(r)
	if !isFault(ctx, r) {
		h.counter.end(subject.affects)
		return h.next.Handle(ctx, r)
	}

	isRepeat := h.counter.add(occurrence{fault: h.faultOf(ctx, r), subject: subject, record: r.Clone(), handler: h.next})
	if isRepeat {
		return nil
	}
	return h.next.Handle(ctx, r)
}

func (h *Handler) faultOf(ctx context.Context, r slog.Record) fault {
	f := h.fault
	f.id += "\x00" + r.Message
	if given, ok := ctx.Value(faultKey{}).(fault); ok {
		f.id += "\x00" + given.id
		f.cause += given.cause
		return f
	}

	for a := range r.Attrs {
		f = f.with(a)
	}
	return f
}

// WithAttrs returns a handler that shares its counts with h.
func (h *Handler) WithAttrs(attrs []slog.Attr) slog.Handler {
	derived := *h
	derived.next = h.next.WithAttrs(attrs)
	derived.subject = h.subject.With(attrs...)
	for _, a := range attrs {
		derived.fault = derived.fault.with(a)
	}
	return &derived
}

// WithGroup returns a handler that shares its counts with h.
func (h *Handler) WithGroup(name string) slog.Handler {
	derived := *h
	derived.next = h.next.WithGroup(name)
	derived.fault.id += "\x00" + name
	return &derived
}
