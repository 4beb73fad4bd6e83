package logrepeat

import (
	"log/slog"
	"math"
)

// lostBytes is the sum of the attribute "lost" over several lines.
type lostBytes uint64

// plus returns the sum including r. It stops at the maximum, because another member can report any count.
func (sum lostBytes) plus(r slog.Record) lostBytes {
	for a := range r.Attrs {
		if n, ok := lostIn(a); ok {
			sum += min(n, math.MaxUint64-sum)
		}
	}
	return sum
}

// replaceIn returns a copy of r that has the sum instead of its own count.
func (sum lostBytes) replaceIn(r slog.Record) slog.Record {
	result := slog.NewRecord(r.Time, r.Level, r.Message, r.PC)
	for a := range r.Attrs {
		if _, ok := lostIn(a); ok {
			a.Value = slog.Uint64Value(uint64(sum))
		}
		result.AddAttrs(a)
	}
	return result
}

// lostIn returns the value of a, if it is a count of lost bytes.
func lostIn(a slog.Attr) (n lostBytes, ok bool) {
	if a.Key != "lost" {
		return 0, false
	}

	switch a.Value.Kind() {
	case slog.KindUint64:
		return lostBytes(a.Value.Uint64()), true
	case slog.KindInt64:
		return lostBytes(max(a.Value.Int64(), 0)), true
	}
	return 0, false
}
