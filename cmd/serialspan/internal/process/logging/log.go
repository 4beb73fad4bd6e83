// Package logging creates the program's logger. It writes text or JSON, escapes control characters,
// merges the repeats of faults, and limits the rate of each event.
package logging

import (
	"context"
	"fmt"
	"hash/maphash"
	"io"
	"log/slog"
	"sync"
	"time"

	"github.com/serialspan/serialspan/cmd/internal/logrepeat"
	"github.com/serialspan/serialspan/cmd/serialspan/internal/cli/output"
	"github.com/serialspan/serialspan/configs"
)

// New returns the logger that the configuration asks for, at a level that
// can be changed.
func New(w io.Writer, config configs.Log, level *slog.LevelVar) (*slog.Logger, error) {
	if err := level.UnmarshalText([]byte(config.Level)); err != nil {
		return nil, fmt.Errorf("read log level: %w", err)
	}
	w = output.Escaping(w)
	options := slog.HandlerOptions{Level: level}
	var format slog.Handler = slog.NewTextHandler(w, &options)
	if config.Format == "json" {
		format = slog.NewJSONHandler(w, &options)
	}

	limited := &rateLimitHandler{Handler: format, limiter: &rateLimiter{seed: maphash.MakeSeed()}}
	return slog.New(logrepeat.New(limited)), nil
}

// Each event may be logged eventBurst times in a burst, and after that once per eventInterval. Beyond that,
// the first occurrence for each device or host is logged too, for up to maxSubjects of them.
const (
	eventBurst    = 100
	eventInterval = time.Second
	maxSubjects   = 1024
)

// rateLimitHandler drops events that occur too often. Another member can cause thousands of events a
// second, which would wear out the flash storage of a small host. At debug level, the handler drops
// nothing.
type rateLimitHandler struct {
	slog.Handler
	limiter *rateLimiter
	subject logrepeat.Subject // from the attributes of WithAttrs
}

// rateLimiter keeps a token bucket for each event. It identifies an event by its message, which is a
// constant in the code.
type rateLimiter struct {
	seed maphash.Seed

	mu     sync.Mutex
	events map[string]*bucket
}

// bucket is the token bucket of one event.
type bucket struct {
	fullAt   time.Time       // when the bucket will be full again
	omitted  int             // events dropped since the last one that was written
	subjects map[uint64]bool // hashes of the subjects since the bucket was last full
}

// Handle writes the event, unless it occurs too often. The next time the event is written, it includes the
// number of dropped occurrences.
func (h *rateLimitHandler) Handle(ctx context.Context, r slog.Record) error {
	if !h.Enabled(ctx, slog.LevelDebug) {
		omitted, ok := h.limiter.allow(r.Message, h.subject.WithRecord(r))
		if !ok {
			return nil
		}
		if omitted > 0 {
			r = r.Clone()
			r.AddAttrs(slog.Int("omitted", omitted))
		}
	}
	return h.Handler.Handle(ctx, r)
}

// WithAttrs returns a handler that shares its counts with h.
func (h *rateLimitHandler) WithAttrs(attrs []slog.Attr) slog.Handler {
	return &rateLimitHandler{h.Handler.WithAttrs(attrs), h.limiter, h.subject.With(attrs...)}
}

// WithGroup returns a handler that shares its counts with h.
func (h *rateLimitHandler) WithGroup(name string) slog.Handler {
	return &rateLimitHandler{h.Handler.WithGroup(name), h.limiter, h.subject}
}

// allow reports whether the event may be written. If so, it also returns how often the event was dropped
// since it was last written.
func (p *rateLimiter) allow(event string, subject logrepeat.Subject) (omitted int, ok bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	e := p.events[event]
	if e == nil {
		if p.events == nil {
			p.events = map[string]*bucket{}
		}
		e = new(bucket)
		p.events[event] = e
	}
	now := time.Now()
	if e.fullAt.Before(now) {
		e.fullAt = now
		e.subjects = map[uint64]bool{}
	}

	hash := maphash.Comparable(p.seed, subject)
	isNewSubject := !e.subjects[hash] && len(e.subjects) < maxSubjects
	if isNewSubject {
		e.subjects[hash] = true
	}

	hasToken := e.fullAt.Sub(now) <= (eventBurst-1)*eventInterval
	if hasToken {
		e.fullAt = e.fullAt.Add(eventInterval)
	} else if !isNewSubject {
		e.omitted++
		return 0, false
	}
	omitted, e.omitted = e.omitted, 0
	return omitted, true
}
