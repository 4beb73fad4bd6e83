package roster

import "cmp"

// Verdict says what follows from a record of this node that a peer holds.
type Verdict int

const (
	// Fine: nothing. The record is that of this process, or an older one.
	Fine Verdict = iota
	// JumpTo: an earlier process of this node has used a later epoch than the boot
	// counter on disk says, because the disk was restored or cannot be written. Go on
	// with the epoch that Decide returned: store it, and sign a new record with it.
	JumpTo
	// TwoMachines: two machines run with this identity. Stop publishing and report it.
	TwoMachines
)

// String returns the verdict's name in lower case.
func (v Verdict) String() string {
	names := [...]string{"fine", "jump", "two machines"}
	if v < 0 || int(v) >= len(names) {
		return "unknown"
	}
	return names[v]
}

// OwnEpoch decides about records of this node that peers hold.
//
// A foreign record is a record of this node that another process has made (its start
// differs from ours) and that is not older than ours by (epoch, sequence).
//
//	foreign record | not jumped yet            | jumped before
//	---------------+---------------------------+--------------
//	no             | Fine                      | Fine
//	yes            | JumpTo its epoch + 1      | TwoMachines
//
// After our jump, a foreign record can only come from a second machine that runs now: our
// new record is foreign to it, so it jumps past ours. An earlier process of this node has
// ended and cannot do that. If two machines see each other's records, at least one of them
// gets TwoMachines. The other one, which jumped last, has the newest record.
//
// One OwnEpoch belongs to one process. The zero value is ready to use. It is
// not safe for concurrent use.
//
// Deprecated: It can't tell which of two machines ran first. Package mesh decides by Claim.
type OwnEpoch struct {
	jumpedTo uint64 // 0: not jumped yet
}

// Decide compares a record of this node that a peer holds with ours, the newest one of
// this process. It returns an epoch only with JumpTo. The zero Signed and a record of
// another node are Fine.
//
// After a jump, a record of a lower epoch is Fine, even if ours is not signed with the new
// epoch yet. So several answers that arrive together cause only one jump.
func (o *OwnEpoch) Decide(ours, held Signed) (Verdict, uint64) {
	switch {
	case !foreign(ours, held):
		return Fine, 0
	case o.jumpedTo != 0 && held.v.record.Epoch < o.jumpedTo:
		return Fine, 0
	case o.jumpedTo != 0 || held.v.record.Epoch >= MaxCount:
		return TwoMachines, 0
	}
	o.jumpedTo = held.v.record.Epoch + 1
	return JumpTo, o.jumpedTo
}

// foreign reports whether held is a foreign record, see OwnEpoch.
func foreign(ours, held Signed) bool {
	if ours.IsZero() || held.IsZero() || ours.v.id != held.v.id || ours.v.record.Start == held.v.record.Start {
		return false
	}
	return cmp.Or(
		cmp.Compare(held.v.record.Epoch, ours.v.record.Epoch),
		cmp.Compare(held.v.record.Sequence, ours.v.record.Sequence),
	) >= 0
}
