package streamport

import (
	"context"
	"io"
	"slices"
	"sync"
	"time"

	"github.com/serialspan/serialspan/bridge/internal/stream/age"
	"github.com/serialspan/serialspan/bridge/internal/stream/link"
	"github.com/serialspan/serialspan/bridge/profile"
	"github.com/serialspan/serialspan/bridge/session"
	"github.com/serialspan/serialspan/bridge/use"
)

// A client that has closed its sending side still receives the device's bytes, until the device has been
// silent for replySilence, and for at most replyTime. The limits are needed because TCP cannot
// distinguish such a client from one that has disconnected completely.
const (
	replySilence = time.Second
	replyTime    = 5 * time.Second
	replyPoll    = 20 * time.Millisecond
)

// clientAccess connects one client to the device. The client either has its own Use, or shares the Use
// of a group. Only the client's goroutine calls the methods.
type clientAccess struct {
	port    *Port
	conn    *clientConn
	use     *use.Use
	member  *member      // the client's membership in a group; nil if the client has its own Use
	program *use.Program // set for a member, so that on a Modbus bus it receives only its own responses
	hangsUp bool         // the client used the connection as a serial port and closed it cleanly, so the rule's hupcl applies
	wasOpen bool         // the client was still connected when it got its own Use
}

// grantAccess connects a client to the device. The device's bytes are written to the Sink to. ended is
// called when the device or the agent disconnects the client, and must close the connection.
func (p *Port) grantAccess(ctx context.Context, conn *clientConn, to link.Sink, workers *sync.WaitGroup, ended func()) clientAccess {
	if conn.loan != nil {
		return clientAccess{conn: conn, use: conn.loan.use}
	}
	if conn.sharing == nil {
		u := p.startUse(ctx, workers, conn, to, func(error) { ended() }, conn.interrupt)
		return clientAccess{port: p, conn: conn, use: u, wasOpen: !conn.HasClosed()}
	}

	return memberAccess(conn, conn.sharing.join(conn, to, ended))
}

func memberAccess(conn *clientConn, m *member) clientAccess {
	return clientAccess{conn: conn, use: m.group.use, member: m, program: m.group.use.NewProgram(m.put)}
}

// send sends the client's bytes to the device. It fails if the Use has ended.
func (a clientAccess) send(p []byte, written age.Stamp) error {
	send := a.use.SendStamped
	if a.member != nil {
		send = a.program.SendStamped
	}

	unsent, err := send(p, written)
	a.conn.unsent += unsent
	return err
}

// inWriteSlot calls send, which must pass one write or request of the client to the Use. A member of a group
// first waits for earlier clients, and no other member can send during the call.
func (a clientAccess) inWriteSlot(send func() error) error {
	if a.member == nil {
		return send()
	}
	for ahead := a.conn.AheadInGroup(); ahead != nil; ahead = a.conn.AheadInGroup() {
		a.conn.waitFor(ahead)
	}
	a.member.group.sending.Lock()
	defer a.member.group.sending.Unlock()
	return send()
}

// caughtUp notes that everything read from the client so far has been sent. Clients that connected later may then
// send. If this client has closed, they still wait, because its remaining bytes go first.
func (a clientAccess) caughtUp() {
	if c := a.conn; !c.HasPassed() && c.HasSentData() && !c.HasClosed() {
		c.Pass()
	}
}

// purge drops queued bytes. A member of a group drops only the bytes that are queued for that member.
func (a clientAccess) purge(bits uint64) {
	if a.conn.loan != nil {
		return // in a session of its own, the client would have had nothing to drop
	}
	if a.member == nil {
		a.use.Purge(bits)
		return
	}
	if bits&session.PurgeReceive != 0 {
		a.program.Flush()
	}
	a.member.purge(bits)
}

// leave waits until the client's bytes are delivered and the client has had time to receive the reply.
// readErr is the error that ended reading from its connection.
func (a clientAccess) leave(readErr error) {
	if a.conn.loan != nil {
		a.conn.loan.hangsUp = a.hangsUp
		a.conn.EndSending()
		return
	}

	a.conn.EndSending()
	a.conn.wasRefused = !a.use.CountsLoss()
	if a.wasOpen && a.port.attachment.Spec.Busy == profile.BusyWait {
		// The other clients have waited for their turn until now. This client's own bytes have not, so they go first.
		defer func(closed time.Time) { a.port.attachment.Clock.Excuse(time.Since(closed)) }(time.Now())
	}

	isHalfClosed := readErr == io.EOF && a.conn.HasSentData()
	if isHalfClosed && a.member == nil {
		a.hangsUp = a.port.lendSession(a)
	}
	if a.hangsUp && a.member == nil {
		hangUp(a.use)
	}
	switch {
	case a.member != nil:
		a.program.End()
		a.member.stopSending(a.hangsUp)
		if isHalfClosed {
			a.awaitReply()
		}
		a.member.leave()
	case isHalfClosed:
		a.use.FinishHalfClosed(a.use.HoldTime(), a.conn.next, a.awaitReply)
	default:
		a.use.Finish(a.use.HoldTime(), a.conn.next)
	}
}

// hangUp switches DTR and RTS off if the device's rule asks for that when a client closes. It reports
// whether it did so. It does nothing if the Use has lost its session.
func hangUp(u *use.Use) bool {
	lowers := u.HasSession() && slices.Contains(u.Lines.Status().Capabilities, session.CapabilityHUPCLRFC2217)
	if lowers {
		u.Lines.LowerOutputs()
	}
	return lowers
}

// awaitReply waits until the device is silent, the client is gone, or another client needs the device or
// this client's slot. It waits for at most replyTime.
func (a clientAccess) awaitReply() {
	a.conn.hasFinished.Store(true)
	tick := time.Tick(replyPoll)
	l := a.use.Link()
	written, _ := l.Offsets()
	began, received := time.Now(), a.use.View().Received
	heard := began
	isReplyExpected := func() bool { return time.Since(heard) < replySilence && time.Since(began) < replyTime }

	for isReplyExpected() && !a.conn.IsSlotNeeded() && !a.conn.IsGone() && !a.conn.IsInterrupted() {
		select {
		case <-tick:
		case <-a.conn.next:
			return
		}

		_, delivered := l.Offsets()
		now := a.use.View().Received
		isStillSending := a.member != nil && delivered < written
		if now != received || isStillSending {
			heard = time.Now()
			received = now
		}
	}
}
