package trust

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"net"
	"time"

	"github.com/serialspan/serialspan/mesh/identity"
	"github.com/serialspan/serialspan/mesh/internal/join"
	"github.com/serialspan/serialspan/mesh/internal/trust/admission"
	"github.com/serialspan/serialspan/mesh/internal/trust/keyring"
	"github.com/serialspan/serialspan/mesh/internal/trust/removal"
	"github.com/serialspan/serialspan/mesh/problem"
)

// Protocol is the stream protocol of comparisons. Package admission has its messages.
const Protocol = "admission/1"

// compareTimeout bounds one comparison, its dial included. It is compareRoundTrips longer.
const compareTimeout, compareRoundTrips = 10 * time.Second, 6

// withCompareTimeout returns the context for one comparison with a member.
func (t *Trust) withCompareTimeout(ctx context.Context, id identity.NodeID) (context.Context, context.CancelFunc) {
	timeout := compareTimeout
	if t.cfg.RoundTrip != nil {
		timeout += compareRoundTrips * t.cfg.RoundTrip(id)
	}
	return context.WithTimeout(ctx, timeout)
}

// ErrTooOld is wrapped by the error of a comparison if all secrets of one side are
// too old for the other.
var ErrTooOld = errors.New("no secret in common")

// Compare compares secrets and removals with a member. Each side then gets what it
// lacks.
func (t *Trust) Compare(ctx context.Context, id identity.NodeID) error {
	_, err := t.compare(ctx, id)
	return err
}

// compare returns what the member holds afterwards.
func (t *Trust) compare(ctx context.Context, id identity.NodeID) (after admission.Hello, err error) {
	if !t.Admits(id) {
		return after, fmt.Errorf("compare secrets with %s: %w", id.Short(), join.ErrNotAdmitted)
	}
	ctx, cancel := t.withCompareTimeout(ctx, id)
	defer cancel()
	conn, err := t.cfg.Dial(ctx, id)
	if err != nil {
		return after, err
	}
	defer conn.Close()
	defer interrupt(ctx, conn)()
	if after, err = t.compareAsDialer(conn, id); err != nil {
		return after, fmt.Errorf("compare secrets with %s: %w", id.Short(), err)
	}
	t.noteKeyNumber(id, after.Newest())
	return after, nil
}

// interrupt ends reads and writes of conn when ctx ends.
func interrupt(ctx context.Context, conn net.Conn) (stop func() bool) {
	return context.AfterFunc(ctx, func() { conn.SetDeadline(time.Unix(1, 0)) })
}

// snapshot are what this node holds at one moment.
type snapshot struct {
	hello    admission.Hello
	keys     []keyring.Key
	removals []removal.Statement
}

func (t *Trust) snapshot() snapshot {
	t.mu.Lock()
	defer t.mu.Unlock()
	h := snapshot{keys: t.ring.Keys(), removals: t.removals.All()}
	h.hello = admission.Hello{Version: admission.Version, Keys: admission.Tags(h.keys), Removals: t.removals.Digest(), Withholds: true}
	for i, k := range h.keys {
		isRotated := k.Secret.KeyNumber > 1
		h.hello.Keys[i].WantsStatement = isRotated && !k.Statement.NamesOldest()
	}
	_, _ = rand.Read(h.hello.Nonce[:]) // never fails, crypto/rand
	return h
}

// compareAsDialer is the dialer's side of a comparison.
func (t *Trust) compareAsDialer(conn net.Conn, id identity.NodeID) (after admission.Hello, err error) {
	ours := t.snapshot()
	out, err := admission.Append(nil, ours.hello)
	if err != nil {
		return after, err
	}
	if _, err := conn.Write(out); err != nil {
		return after, err
	}
	frame, theirs, err := receive[admission.Hello](conn)
	if err != nil {
		return after, err
	}
	secret, ok := admission.Common(ours.keys, theirs)
	if !ok {
		return after, t.noneInCommon(id, theirs)
	}
	transcript := admission.Transcript{Dialer: t.self, Accepter: id, DialerHello: out[4:], AccepterHello: frame}
	_, proof, err := receive[admission.Proof](conn)
	if err != nil {
		return after, err
	}
	if !transcript.Verify(secret, admission.Accepter, proof) {
		return after, fmt.Errorf("%w: it does not hold the secret", admission.ErrMessage)
	}
	out, err = admission.Append(nil, transcript.Prove(secret, admission.Dialer))
	if err == nil {
		out, err = admission.Append(out, t.keyUpdateFor(id, ours, theirs))
	}
	if err == nil {
		_, err = conn.Write(out)
	}
	if err != nil {
		return after, err
	}
	_, update, err := receive[admission.KeyUpdate](conn)
	if err != nil {
		return after, err
	}
	t.applyKeyUpdate(id, update)
	if _, after, err = receive[admission.Hello](conn); err != nil {
		return after, err
	}
	if out, err = admission.Append(nil, t.snapshot().hello); err == nil {
		_, err = conn.Write(out)
	}
	return after, err
}

// compareAsAccepter is the accepter's side of a comparison.
func (t *Trust) compareAsAccepter(conn net.Conn, id identity.NodeID) error {
	frame, theirs, err := receive[admission.Hello](conn)
	if err != nil {
		return err
	}
	ours := t.snapshot()
	out, err := admission.Append(nil, ours.hello)
	if err != nil {
		return err
	}
	transcript := admission.Transcript{Dialer: id, Accepter: t.self, DialerHello: frame, AccepterHello: out[4:]}
	secret, ok := admission.Common(ours.keys, theirs)
	if ok {
		out, err = admission.Append(out, transcript.Prove(secret, admission.Accepter))
	}
	if err == nil {
		_, err = conn.Write(out)
	}
	if err != nil {
		return err
	}
	if !ok {
		return t.noneInCommon(id, theirs)
	}
	_, proof, err := receive[admission.Proof](conn)
	if err != nil {
		return err
	}
	if !transcript.Verify(secret, admission.Dialer, proof) {
		return fmt.Errorf("%w: it does not hold the secret", admission.ErrMessage)
	}
	_, update, err := receive[admission.KeyUpdate](conn)
	if err != nil {
		return err
	}
	t.applyKeyUpdate(id, update)
	out, err = admission.Append(nil, t.keyUpdateFor(id, ours, theirs))
	if err == nil {
		out, err = admission.Append(out, t.snapshot().hello)
	}
	if err == nil {
		_, err = conn.Write(out)
	}
	if err != nil {
		return err
	}
	if _, theirs, err = receive[admission.Hello](conn); err == nil {
		t.noteKeyNumber(id, theirs.Newest())
	}
	return err
}

func receive[M admission.Hello | admission.Proof | admission.KeyUpdate](conn net.Conn) (frame []byte, message M, err error) {
	if frame, err = admission.ReadFrame(conn); err != nil {
		return nil, message, err
	}
	message, err = admission.Parse[M](frame)
	return frame, message, err
}

// keyUpdateFor returns what a member lacks of ours. A removed node gets nothing: the
// removal may be in what it has just given us. An excluded one gets only removals.
func (t *Trust) keyUpdateFor(id identity.NodeID, ours snapshot, theirs admission.Hello) admission.KeyUpdate {
	if !t.Admits(id) {
		return admission.KeyUpdate{}
	}
	var update admission.KeyUpdate
	if _, isExcluded := excludedBy(t, id); !isExcluded && !t.cfg.Ephemeral {
		update.Keys = admission.Missing(ours.keys, theirs)
	}
	if ours.hello.Removals != theirs.Removals {
		for _, s := range ours.removals {
			update.Removals = append(update.Removals, s.Wire())
		}
	}
	return update
}

// noneInCommon says which side's secrets are too old.
func (t *Trust) noneInCommon(id identity.NodeID, theirs admission.Hello) error {
	ours, newest := t.Secret().KeyNumber, theirs.Newest()
	if newest <= ours {
		return fmt.Errorf("%w: its newest key is %d, this host's is %d", ErrTooOld, newest, ours)
	}
	t.setProblem(secretOutdated, problem.Newf(problem.SecretOutdated, "cluster secret", "this member's secret is %d rotations old (key %d, %s uses key %d), too old to be updated automatically; copy the secret file from an up-to-date member, and restart the agent",
		newest-ours, ours, t.cfg.NameOf(id), newest))
	t.cfg.OnChange()
	return fmt.Errorf("%w: this member's secret is %d rotations old", ErrTooOld, newest-ours)
}

// applyKeyUpdate adds the secrets and removals of a gift that count here.
func (t *Trust) applyKeyUpdate(from identity.NodeID, update admission.KeyUpdate) {
	cluster := t.cfg.Secret.Cluster
	var statements []removal.Statement
	for _, wire := range update.Removals {
		s, err := removal.Parse(cluster, wire)
		if err != nil {
			t.log.Debug("removal not valid", "node", from.Short(), "err", err)
			continue
		}
		statements = append(statements, s)
	}
	// Removals first: the secrets of a removed node do not count.
	changed := t.addRemovals(statements)
	var keys, refused []keyring.Key
	for _, entry := range update.Keys {
		key, err := entry.Key(cluster)
		switch {
		case err != nil:
			t.log.Debug("secret not valid", "node", from.Short(), "err", err)
		case !t.mayRotate(key.Statement.Issuer()):
			refused = append(refused, key)
		default:
			keys = append(keys, key)
		}
	}
	before := t.Secret()
	if len(keys) > 0 && t.changeKeys(func(ring *keyring.Ring) bool { return t.addKeys(ring, keys) }) {
		changed = true
	}
	for _, key := range refused { // last, because a newer key of this gift makes it harmless
		t.refuseKey(key)
	}
	if t.Secret() != before && !t.cfg.Ephemeral {
		t.planToPassOn()
	}
	if changed {
		t.planHint()
	}
}
