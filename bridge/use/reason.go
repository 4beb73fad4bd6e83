package use

import (
	"errors"

	"github.com/serialspan/serialspan/bridge/session"
	"github.com/serialspan/serialspan/bridge/use/internal/reason"
	"github.com/serialspan/serialspan/registry"
)

// Reason says why a program has no device. Messages are made from it, and never from each other.
type Reason = reason.Reason

// Values of Reason.Kind. Any other value means that the connection or the session was lost.
const (
	ReasonLookup   = reason.Lookup   // the name does not lead to a device; Err says why
	ReasonAway     = reason.Away     // the device is unplugged or has failed, and the owner keeps the session
	ReasonClosed   = reason.Closed   // the device is closed to this program; Code says why
	ReasonNoAnswer = reason.NoAnswer // the owner did not respond to an attempt
	ReasonProtocol = reason.Protocol // the owner has violated the protocol
)

// ReasonOf classifies the error of a use, or of one of its attempts.
func ReasonOf(err error) Reason {
	if known, ok := errors.AsType[Reason](err); ok {
		return known
	}

	r := Reason{Err: err, IsTurnLost: errors.Is(err, ErrTurnLost)}
	r.Code, _ = errors.AsType[session.Code](err)
	lookup, isLookup := errors.AsType[*TargetError](err)
	away, isAway := errors.AsType[*AwayError](err)
	closed, isClosed := errors.AsType[*session.CloseError](err)

	switch {
	case isLookup:
		r.Kind = reason.Lookup
		r.Err = lookup.Err
	case isAway:
		r.Kind = reason.Away
		r.Device = away.Device
		r.Detail = registry.Detail(away.Text)
	case isClosed:
		r.Kind = reason.Closed
		r.Device = closed.Device
		r.Detail = registry.Detail(closed.Text)
	case errors.Is(err, session.ErrProtocol):
		r.Kind = reason.Protocol
	case errors.Is(err, ErrNoAnswer):
		r.Kind = reason.NoAnswer
	case errors.Is(err, session.ErrSilent):
		r.Kind = reason.Silent
	case r.IsTurnLost || isUnsafe(err):
		r.Kind = reason.Unsafe
	}
	return r
}
