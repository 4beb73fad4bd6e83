package roster

import "cmp"

// Verdict is the conclusion that a node draws from a peer's copy of its record.
type Verdict int

const (
	// Fine means that no action is needed. The record is from this process, or is older.
	Fine Verdict = iota
	// JumpTo means that an earlier process of this node used a higher epoch than the boot counter on
	// disk. This happens if the disk was restored, or is not writable. Store the epoch that Decide
	// returned, and sign a new record with it.
	JumpTo
	// TwoMachines means that two hosts are running with this identity. Stop publishing, and report the
	// problem.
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

// OwnEpoch evaluates the records of this node that peers hold.
//
// A foreign record is a record of this node that was created by another process (its Start differs from
// ours), and is not older than ours by (epoch, sequence).
//
//	foreign record | not jumped yet            | jumped before
//	---------------+---------------------------+--------------
//	no             | Fine                      | Fine
//	yes            | JumpTo its epoch + 1      | TwoMachines
//
// After our jump, a foreign record can only come from a second host that is running now. Our new record
// is foreign to that host, so it jumps past our epoch. An earlier process of this node has ended, and
// cannot do that. If two hosts see each other's records, at least one of them gets TwoMachines. The
// other one, which jumped last, has the newest record.
//
// One OwnEpoch belongs to one process. The zero value is ready to use. It is
// not safe for concurrent use.
//
// Deprecated: OwnEpoch cannot tell which of two hosts ran first. Package mesh uses Claim instead.
type OwnEpoch struct {
	jumpedTo uint64 // the epoch of our jump; 0 if we have not jumped
}

// Decide compares held, a peer's copy of this node's record, with ours, the newest record of this
// process. It returns an epoch only together with JumpTo. The zero Signed and the record of another
// node are Fine.
//
// After a jump, a record with a lower epoch is Fine, even if ours has not been signed with the new
// epoch yet. So several responses that arrive together cause only one jump.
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
