package join

import (
	"cmp"
	"errors"
	"fmt"
	"net/netip"

	"github.com/serialspan/serialspan/mesh/identity"
	"github.com/serialspan/serialspan/mesh/problem"
	"github.com/serialspan/serialspan/mesh/roster"
)

// These are the possible causes of a RefusedError.
var (
	// ErrVersion means that the other side uses a different protocol version.
	ErrVersion = errors.New("incompatible join protocol version")
	// ErrNotAdmitted means that the NodeID is not in the allowlist.
	ErrNotAdmitted = errors.New("not admitted")
	// ErrRemoved means that the host was removed from the cluster.
	ErrRemoved = problem.Advise(errors.New("the host was removed from the cluster"),
		"to join again it must become a new member: delete the file \"identity\" in node.state_dir on that host")
	// ErrOldSecret means that the joiner's secret is too old to be accepted.
	ErrOldSecret = errors.New("the secret is too old")
	// ErrNewcomer means that the joiner has an older secret, and was not a member while that secret was
	// in use.
	ErrNewcomer = errors.New("the secret is outdated, and the host was not a member while it was in use")
	// ErrUsed means that the invitation has already been used.
	ErrUsed = problem.Advise(errors.New("the invitation has already been used"),
		"if you did not use it, someone else now has the cluster secret: rotate it with \"serialspan secret rotate\"")
	// ErrReason means that the member refused with a code that this version does not know.
	ErrReason = problem.Advise(errors.New("refused for a reason that this version does not recognize"), "update this host")
	// ErrRecord means that the peer's node record or message is not valid in this cluster.
	ErrRecord = errors.New("its node record is not valid in this cluster")
	// ErrKey means that the peer does not hold the WireGuard key in its record.
	ErrKey = errors.New("it does not hold the WireGuard key in its node record")
	// ErrSelf means that this process received its own message 1, so the address that it tried may be
	// its own. That is not certain, so the caller should try the address again later.
	ErrSelf = errors.New("the address leads back to this host")
	// ErrDuplicateIdentity means that another process has proved that it holds this host's identity.
	ErrDuplicateIdentity = errors.New("another host is running with this host's identity")
	// ErrOwnRecord means that this host's record does not contain its WireGuard key. This is a bug in
	// the caller.
	ErrOwnRecord = errors.New("this host's own record does not contain its WireGuard key")
)

// Side identifies which side refused a handshake.
type Side int

const (
	// Here means that this host refused the peer.
	Here Side = iota
	// There means that the peer refused this host. The peer holds the secret, but has not proved which
	// member it is.
	There
)

// String returns "here" or "there".
func (s Side) String() string {
	if s == There {
		return "there"
	}
	return "here"
}

// RefusedError says why one side refused the other, although both hold a secret of the
// cluster. It unwraps to one of the causes above.
type RefusedError struct {
	Where           string          // describes the peer's address in messages; if empty, Addr is printed
	Addr            netip.AddrPort  // the peer's address; for ErrSelf, the address that was tried, if known
	Node            identity.NodeID // the peer's NodeID; zero if we have no record for it
	Self            identity.NodeID // this host's NodeID, if the peer refused this host's join
	Name            string          // the name in the peer's record, if this host refused to admit the peer
	Side            Side            // the side that refused
	Version         uint64          // the peer's protocol version, for ErrVersion
	Key             uint32          // key number of the joiner's secret, for ErrOldSecret and ErrNewcomer
	Newest          uint32          // key number of the member's current secret, for the same errors; 0 if unknown
	DuplicateRecord roster.Signed   // the other process's record, for ErrDuplicateIdentity
	Err             error           // the cause
}

// Error implements error.
func (e *RefusedError) Error() string {
	who := "refuse"
	if e.Side == There {
		who = "refused by"
	}
	peer := cmp.Or(e.Where, e.Addr.String())
	if !e.Node.IsZero() {
		peer = e.Node.Short() + " at " + peer
	}
	return fmt.Sprintf("join: %s %s: %v", who, peer, e.explained())
}

// Advice implements problem.Adviser.
func (e *RefusedError) Advice() string { return problem.FromError("", "", e.explained()).Next }

// explained returns the cause, with the details and the advice that depend on the other fields.
func (e *RefusedError) explained() error {
	switch {
	case errors.Is(e.Err, ErrOldSecret), errors.Is(e.Err, ErrNewcomer):
		return e.secretError()
	case errors.Is(e.Err, ErrNotAdmitted) && e.Side == There:
		return problem.Advise(errors.New("this host is not admitted"), fmt.Sprintf("add its NodeID, %s, to cluster.allow on that member", e.Self))
	case errors.Is(e.Err, ErrNotAdmitted):
		next := fmt.Sprintf("only if you have checked that the NodeID %s is yours, add it to cluster.allow here", e.Node)
		return problem.Advise(errors.New("that host is not admitted"), next)
	case errors.Is(e.Err, ErrVersion) && e.Version > protocolVersion:
		return problem.Advise(errors.New("it runs a newer, incompatible version of SerialSpan"), "update this host")
	case errors.Is(e.Err, ErrVersion):
		return problem.Advise(errors.New("it runs an older, incompatible version of SerialSpan"), "update that host")
	}
	return e.Err
}

// secretError explains which side has the outdated secret, and how to fix that.
func (e *RefusedError) secretError() error {
	whose, which := "its secret", "it needs"
	if e.Side == There {
		whose, which = "this member's secret", "copy"
	}
	age := "not the one in use"
	if n := int64(e.Newest) - int64(e.Key); n > 0 {
		age = fmt.Sprintf("%d rotations old (key %d, the current key is %d)", n, e.Key, e.Newest)
		if n == 1 {
			age = fmt.Sprintf("1 rotation old (key %d, the current key is %d)", e.Key, e.Newest)
		}
	}
	more := ""
	if errors.Is(e.Err, ErrNewcomer) {
		more = ", and only admits existing members"
	}
	return problem.Advise(fmt.Errorf("%s is %s%s", whose, age, more), fmt.Sprintf("next step: %s the secret file from an up-to-date member", which))
}

// Unwrap returns the cause.
func (e *RefusedError) Unwrap() error { return e.Err }

// refusal is the code of a refusal on the wire. Add new ones at the end; never change a
// number.
type refusal uint64

const (
	refusalNone       refusal = 0
	refusalVersion    refusal = 1
	refusalNotAllowed refusal = 2
	refusalOldSecret  refusal = 3
	refusalRemoved    refusal = 4
	refusalNewcomer   refusal = 5
	refusalUsed       refusal = 6
)

// err returns the cause that a code stands for, nil for none.
func (r refusal) err() error {
	switch r {
	case refusalNone:
		return nil
	case refusalVersion:
		return ErrVersion
	case refusalNotAllowed:
		return ErrNotAdmitted
	case refusalOldSecret:
		return ErrOldSecret
	case refusalRemoved:
		return ErrRemoved
	case refusalNewcomer:
		return ErrNewcomer
	case refusalUsed:
		return ErrUsed
	}
	return ErrReason
}
