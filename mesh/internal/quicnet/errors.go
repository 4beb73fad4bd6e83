package quicnet

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"strings"

	"github.com/quic-go/quic-go"

	"github.com/serialspan/serialspan/mesh/identity"
)

// Error codes for stream resets (RESET_STREAM, STOP_SENDING). Add new codes at the end, and never
// change existing ones.
const (
	streamClosed          quic.StreamErrorCode = 0 // the stream was closed normally
	streamUnknownProtocol quic.StreamErrorCode = 1
	streamBusy            quic.StreamErrorCode = 2 // the accept queue is full
	streamBadHeader       quic.StreamErrorCode = 3
	streamAborted         quic.StreamErrorCode = 4 // the stream was closed while a write was blocked
)

// Error codes for closing a connection. Add new codes at the end, and never change existing ones.
const (
	connShutdown  quic.ApplicationErrorCode = 0 // the process is shutting down
	connReplaced  quic.ApplicationErrorCode = 1 // another connection to the same peer is used instead
	connRenewed   quic.ApplicationErrorCode = 2 // Renew was called
	connForgotten quic.ApplicationErrorCode = 3 // Forget was called
	connBadRound  quic.ApplicationErrorCode = 4 // the server name is not in the format of roundName
	connSilent    quic.ApplicationErrorCode = 5 // nothing was received for idleTimeout
	connLate      quic.ApplicationErrorCode = 6 // a stream header arrived too late; see connection.isLate
)

// tlsBadCertificate is the CRYPTO_ERROR (RFC 9001 section 4.8) of the alert
// bad_certificate (RFC 8446 section 6.2), which crypto/tls raises when
// VerifyConnection fails.
const tlsBadCertificate = quic.TransportErrorCode(0x100 + 42)

// ErrUnknownProtocol means that the peer does not listen for the protocol. Retrying is useless until
// the peer's version or configuration changes.
var ErrUnknownProtocol = fmt.Errorf("peer does not serve this protocol: %w", net.ErrClosed)

// ErrBusy means that too many streams of the protocol are waiting for the peer to accept them.
var ErrBusy = fmt.Errorf("too many streams are waiting at the peer: %w", net.ErrClosed)

// ErrAborted means that the peer closed the stream in the middle of a write, so the data that was read
// is incomplete.
var ErrAborted = fmt.Errorf("peer aborted the stream: %w", net.ErrClosed)

// errPeerClosed is returned for a write to a stream that the peer has closed.
var errPeerClosed = fmt.Errorf("peer closed the stream: %w", net.ErrClosed)

// errForgotten is returned by the waiting Dial calls when Forget is called for their peer.
var errForgotten = fmt.Errorf("peer is no longer known: %w", net.ErrClosed)

// IdentityError means that the host at a member's address does not hold that member's identity key. If
// Remote is set, it was the peer that rejected this host's identity. Dial does not retry.
type IdentityError struct {
	Node   identity.NodeID // the member that was dialed
	Remote bool            // the peer rejected this host
	Cause  string
}

func (e *IdentityError) Error() string {
	if e.Remote {
		return fmt.Sprintf("verify identity: host %s refused this host's identity: %s", e.Node, e.Cause)
	}
	return fmt.Sprintf("verify identity of host %s: %s", e.Node, e.Cause)
}

// LostError means that a stream ended because its connection ended. The peer restarted, the connection
// was renewed or replaced, the idle timeout expired, or one side shut down. Bytes in flight are lost.
// LostError unwraps to net.ErrClosed. A new Dial may succeed immediately.
type LostError struct {
	Node  identity.NodeID
	Cause string
}

func (e *LostError) Error() string {
	return fmt.Sprintf("connection to host %s lost: %s", e.Node, e.Cause)
}

// Unwrap returns net.ErrClosed.
func (e *LostError) Unwrap() error { return net.ErrClosed }

// HandshakeError means that no connection could be established. Timeout reports whether the cause is
// that the peer did not respond.
type HandshakeError struct {
	Node    identity.NodeID
	Cause   string
	timeout bool
}

func (e *HandshakeError) Error() string {
	return fmt.Sprintf("connect to host %s: %s", e.Node, e.Cause)
}

// Timeout implements net.Error.
func (e *HandshakeError) Timeout() bool { return e.timeout }

// Temporary implements net.Error. Its meaning is ill-defined, and this package does not use it.
func (e *HandshakeError) Temporary() bool { return e.timeout }

var _ net.Error = (*HandshakeError)(nil)

// dialError translates the error of a failed handshake.
func dialError(node identity.NodeID, err error) error {
	if errors.Is(err, context.Canceled) || errors.Is(err, context.DeadlineExceeded) {
		return err
	}
	if e, ok := errors.AsType[*IdentityError](err); ok {
		return e
	}
	if e, ok := errors.AsType[*quic.TransportError](err); ok && e.Remote && e.ErrorCode == tlsBadCertificate {
		return &IdentityError{Node: node, Remote: true, Cause: "bad certificate"}
	}
	if errors.Is(err, quic.ErrTransportClosed) {
		return &LostError{Node: node, Cause: "this host is shutting down"}
	}
	ne, ok := errors.AsType[net.Error](err)
	return &HandshakeError{Node: node, Cause: causeOf(err), timeout: ok && ne.Timeout()}
}

// TimeoutError returns the error of a dial to a member that does not respond.
func TimeoutError(node identity.NodeID) error { return dialError(node, &quic.IdleTimeoutError{}) }

// streamError translates the error of a stream operation. It returns io.EOF and
// deadline errors as they are.
func streamError(node identity.NodeID, err error) error {
	if err == nil || errors.Is(err, io.EOF) {
		return err
	}

	if e, ok := errors.AsType[*quic.StreamError](err); ok {
		if !e.Remote {
			return net.ErrClosed
		}
		switch e.ErrorCode {
		case streamClosed:
			return errPeerClosed
		case streamUnknownProtocol:
			return ErrUnknownProtocol
		case streamBusy:
			return ErrBusy
		default:
			return ErrAborted
		}
	}

	if errors.Is(err, quic.ErrStreamClosed) {
		return net.ErrClosed
	}
	// In quic-go, every error that ends a connection unwraps to net.ErrClosed. This includes the idle
	// timeout, which callers must not mistake for one of their own deadlines.
	if errors.Is(err, net.ErrClosed) || errors.Is(err, quic.ErrTransportClosed) {
		return &LostError{Node: node, Cause: causeOf(err)}
	}
	return err
}

// causeOf describes an error for users. It replaces those messages of quic-go that would not help them.
func causeOf(err error) string {
	if e, ok := errors.AsType[*quic.ApplicationError](err); ok {
		side := "this host"
		if e.Remote {
			side = "the peer"
		}
		switch e.ErrorCode {
		case connShutdown:
			return side + " shut down"
		case connReplaced:
			return side + " replaced it with a newer one"
		case connRenewed:
			return side + " renewed it after an outage"
		case connForgotten:
			if e.Remote {
				return "the peer has removed this host"
			}
			return "this host has removed the peer"
		case connBadRound:
			return side + " could not read the connection's round number"
		case connSilent:
			if e.Remote {
				return "the peer has heard nothing from this host"
			}
			return "nothing heard from the peer"
		case connLate:
			return side + " refused a stream that the network had delayed"
		}
	}

	if errors.Is(err, quic.ErrTransportClosed) {
		return "this host shut down"
	}
	if _, ok := errors.AsType[*quic.StatelessResetError](err); ok {
		return "the peer has restarted"
	}
	if _, ok := errors.AsType[*quic.IdleTimeoutError](err); ok {
		return "nothing heard from the peer"
	}
	if _, ok := errors.AsType[*quic.HandshakeTimeoutError](err); ok {
		return "timed out waiting for a response"
	}
	return strings.TrimPrefix(err.Error(), "quic: ")
}
