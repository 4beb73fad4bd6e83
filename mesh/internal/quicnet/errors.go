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

// Codes of stream resets (RESET_STREAM, STOP_SENDING). Append only.
const (
	streamClosed          quic.StreamErrorCode = 0 // closed by its user
	streamUnknownProtocol quic.StreamErrorCode = 1
	streamBusy            quic.StreamErrorCode = 2 // accept queue full
	streamBadHeader       quic.StreamErrorCode = 3
	streamAborted         quic.StreamErrorCode = 4 // closed while a write was blocked
)

// Codes of connection closes. Append only.
const (
	connShutdown  quic.ApplicationErrorCode = 0 // the process ends
	connReplaced  quic.ApplicationErrorCode = 1 // another connection of the pair is used
	connRenewed   quic.ApplicationErrorCode = 2 // Renew
	connForgotten quic.ApplicationErrorCode = 3 // Forget
	connBadRound  quic.ApplicationErrorCode = 4 // the server name has not the form of roundName
	connSilent    quic.ApplicationErrorCode = 5 // idleTimeout
	connLate      quic.ApplicationErrorCode = 6 // see connection.isLate
)

// tlsBadCertificate is the CRYPTO_ERROR (RFC 9001 section 4.8) of the alert
// bad_certificate (RFC 8446 section 6.2), which crypto/tls raises when
// VerifyConnection fails.
const tlsBadCertificate = quic.TransportErrorCode(0x100 + 42)

// ErrUnknownProtocol means that the peer does not listen for the protocol. Do not
// try again before the peer has another version or configuration.
var ErrUnknownProtocol = fmt.Errorf("peer does not serve this protocol: %w", net.ErrClosed)

// ErrBusy means that too many streams of the protocol wait at the peer.
var ErrBusy = fmt.Errorf("too many streams are waiting at the peer: %w", net.ErrClosed)

// ErrAborted means that the peer closed the stream in the middle of a write. So what was
// read is not complete.
var ErrAborted = fmt.Errorf("peer aborted the stream: %w", net.ErrClosed)

// errPeerClosed is the error of a write to a stream that the peer has closed.
var errPeerClosed = fmt.Errorf("peer closed the stream: %w", net.ErrClosed)

// errForgotten ends dials of a peer that is forgotten.
var errForgotten = fmt.Errorf("peer is no longer known: %w", net.ErrClosed)

// IdentityError means that the machine at a member's address does not hold that
// member's identity key; with Remote, that the peer says so of this node. Dial does not
// try again.
type IdentityError struct {
	Node   identity.NodeID // the member that was dialed
	Remote bool            // the peer refused this node
	Cause  string
}

func (e *IdentityError) Error() string {
	if e.Remote {
		return fmt.Sprintf("verify identity: host %s refused this host's identity: %s", e.Node, e.Cause)
	}
	return fmt.Sprintf("verify identity of host %s: %s", e.Node, e.Cause)
}

// LostError means that a stream ended because its connection ended. Either the peer
// restarted, or the connection was renewed or replaced, or nothing came for the idle
// timeout, or one side shut down. Bytes on the way are lost. It unwraps to
// net.ErrClosed. A new Dial may succeed at once.
type LostError struct {
	Node  identity.NodeID
	Cause string
}

func (e *LostError) Error() string {
	return fmt.Sprintf("connection to host %s lost: %s", e.Node, e.Cause)
}

// Unwrap returns net.ErrClosed.
func (e *LostError) Unwrap() error { return net.ErrClosed }

// HandshakeError means that no connection could be made. Timeout reports whether the
// peer did not answer.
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

// Temporary implements net.Error; its meaning is ill-defined and nothing here uses it.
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
	// In quic-go every error that ends a connection unwraps to net.ErrClosed. That is
	// so for the idle timeout too, which must not look like a deadline of the caller.
	if errors.Is(err, net.ErrClosed) || errors.Is(err, quic.ErrTransportClosed) {
		return &LostError{Node: node, Cause: causeOf(err)}
	}
	return err
}

// causeOf returns the cause as a text for people. It replaces the texts of quic-go that
// do not help them.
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
