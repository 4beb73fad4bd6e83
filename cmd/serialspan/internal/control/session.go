package control

import (
	"bufio"
	"bytes"
	"context"
	"crypto/hmac"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/bridge/session"
	"github.com/serialspan/serialspan/bridge/use"
	"github.com/serialspan/serialspan/mesh/identity"
	"github.com/serialspan/serialspan/mesh/rawio"
	"github.com/serialspan/serialspan/mesh/system"
	"github.com/serialspan/serialspan/registry"
)

const (
	// maxUnopened is the limit per user of streams that have not sent an OPEN yet. A device's owner
	// accepts only a few such streams from this host, for all of the host's users together.
	maxUnopened = 8
	// openTimeout is how long a program has to send its OPEN.
	openTimeout = 2 * time.Second
	// closeTimeout is the time limit for sending the final CLOSE frame of a stream.
	closeTimeout = time.Second
	// abandonedOpenTimeout is how long the agent waits for the response to the OPEN of a program that has left, in
	// addition to a round trip. An owner delays its response for up to 3 s while the device is in use.
	abandonedOpenTimeout = 4 * time.Second
	// startTimeout is how long a program's first request waits for an agent that has just started. It is
	// less than the 5 s that package use allows for an attempt.
	startTimeout = 4 * time.Second
)

// quota counts the streams of each user. The zero value is ready.
type quota struct {
	mu     sync.Mutex
	counts map[int]int
}

// acquire counts one more stream for user. It returns false if the user has already reached limit.
func (q *quota) acquire(user, limit int) bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.counts == nil {
		q.counts = map[int]int{}
	}
	if q.counts[user] >= limit {
		return false
	}
	q.counts[user]++
	return true
}

func (q *quota) release(user int) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.counts[user]--
	if q.counts[user] == 0 {
		delete(q.counts, user)
	}
}

// programStream is a session stream between a program and the owner of its device.
type programStream struct {
	*server
	uses      use.Config
	query     string // device name as the program gave it
	target    use.Target
	resume    bool // the program is resuming a session, and gave the owner's NodeID
	keep      bool // another program may resume the session
	caller    Caller
	ownerConn net.Conn
	boundary  commandBoundary
}

// session connects a program to the owner of a device. Package client describes the responses.
func (s *server) session(ctx context.Context, w http.ResponseWriter, r *http.Request) {
	p := programStream{server: s, uses: s.config.Agent.Uses(), query: r.URL.Query().Get("device"), caller: CallerOf(r.Context())}
	p.keep = r.URL.Query().Get("keep") == "1"
	if p.query == "" || !strings.EqualFold(r.Header.Get("Upgrade"), client.Upgrade) {
		refuse(w, client.Errorf(client.Invalid, "", "open session: expected ?device=NAME and the header Upgrade: %s", client.Upgrade))
		return
	}

	if !s.config.Programs.streams.acquire(p.caller) {
		limit, next := streamLimit(p.caller)
		refuse(w, client.Errorf(client.Busy, next, "user %d has reached the limit of %d open ports and monitors", p.caller.User, limit))
		return
	}
	defer s.config.Programs.streams.release(p.caller)

	if s.config.Observe != nil {
		p.uses = s.config.Observe(p.caller, p.query, p.uses)
	}
	if r.URL.Query().Get("first") == "1" { // later requests need not wait: they can resume a session without resolving the name
		soon, cancel := context.WithTimeout(r.Context(), startTimeout)
		s.config.Agent.AwaitDevice(soon, p.query)
		cancel()
	}

	changes, unwatch := p.uses.Watch() // before resolveAndDial, so that no change is missed
	defer unwatch()
	err := p.resolveAndDial(w, r)
	ended, isEnded := errors.AsType[*session.CloseError](err)
	if err != nil && !isEnded {
		refuse(w, err)
		_ = http.NewResponseController(w).Flush()
		select { // ending the response tells the program to try again
		case <-changes:
		case <-r.Context().Done():
		}
		return
	}

	s.running.Add(1)
	defer s.running.Done()
	program, reader, err := hijack(w)
	if err != nil {
		if p.ownerConn != nil {
			p.ownerConn.Close()
		}
		return // the program has disconnected
	}
	defer program.Close()

	if isEnded {
		_, _ = program.Write(session.AppendClose(nil, *ended))
		return
	}

	defer p.ownerConn.Close()
	stop := context.AfterFunc(ctx, func() {
		p.boundary.await()
		program.Close()
		p.ownerConn.Close()
	})
	defer stop()

	s.logger.Debug("session stream begins", "device", p.query, "user", p.caller.User)
	err = p.serve(ctx, program, bufio.NewReaderSize(reader, session.MaxFrame))
	s.logger.Debug("session stream ended", "device", p.query, "user", p.caller.User, "err", err)
}

// resolveAndDial finds the device, describes it to the program in a 103 response, and connects to the owner.
func (p *programStream) resolveAndDial(w http.ResponseWriter, r *http.Request) (err error) {
	if node := r.URL.Query().Get("node"); node != "" {
		p.resume = true
		if p.target.Owner, err = identity.ParseNodeID(node); err != nil {
			return client.Errorf(client.Invalid, "", "resume session of %q: %v", p.query, err)
		}
	} else if away, ok := p.unplugged(r); ok {
		p.target = away
	} else if p.target, err = p.uses.Resolve(r.Context(), p.query); err != nil {
		return err
	}

	t := p.target
	device := registry.Device{Name: t.Device, Line: t.Line.String(), RuleLine: t.RuleLine.String(), Hardware: t.Stick, Kind: t.Kind, Profile: t.Profile}
	if t.InUse {
		device.State = registry.StateInUse
	}
	if t.IsModbus {
		device.Capabilities = []string{session.CapabilityModbus}
	}
	found, err := json.Marshal(client.Device{Device: device, Node: t.Node, NodeID: t.Owner})
	if err != nil {
		return err
	}

	w.Header().Set(client.DeviceHeader, string(found))
	w.Header().Set(client.RoundTripHeader, t.RoundTrip.Round(time.Millisecond).String())
	w.Header().Set(use.TicketHeader, p.uses.Tickets.Latest(t).Header())
	w.WriteHeader(http.StatusEarlyHints)

	p.ownerConn, err = p.uses.Dial(r.Context(), t.Owner)
	return err
}

// unplugged returns the device if the request is for its history, and the device is unplugged while its
// owner is online.
func (p *programStream) unplugged(r *http.Request) (use.Target, bool) {
	if r.URL.Query().Get("history") != "1" || p.config.Unplugged == nil {
		return use.Target{}, false
	}
	return p.config.Unplugged(p.query)
}

// hijack takes over the connection and sends the 101 response. The returned reader includes any bytes that
// arrived with the request.
func hijack(w http.ResponseWriter) (net.Conn, io.Reader, error) {
	conn, buffered, err := http.NewResponseController(w).Hijack()
	if err != nil {
		refuse(w, err)
		return nil, nil, err
	}
	buffered.WriteString("HTTP/1.1 101 Switching Protocols\r\nConnection: Upgrade\r\nUpgrade: " + client.Upgrade + "\r\n\r\n")
	if err := buffered.Flush(); err != nil {
		conn.Close()
		return nil, nil, err
	}
	early, _ := buffered.Peek(buffered.Reader.Buffered())
	conn = rawio.Conn(conn)
	return conn, io.MultiReader(bytes.NewReader(early), conn), nil
}

// serve copies frames in both directions until one side ends. It starts one goroutine, for the
// direction to the device.
func (p *programStream) serve(ctx context.Context, program net.Conn, from *bufio.Reader) error {
	if !p.unopened.acquire(p.caller.User, maxUnopened) {
		return fmt.Errorf("user %d has %d streams without an OPEN", p.caller.User, maxUnopened)
	}
	program.SetReadDeadline(time.Now().Add(openTimeout))
	open, err := p.readOpen(from)
	p.unopened.release(p.caller.User)
	if errors.Is(err, os.ErrDeadlineExceeded) {
		return err // either process may have been paused; without a CLOSE, the program tries again
	}
	if err != nil {
		_, _ = program.Write(session.AppendClose(nil, session.CloseError{Code: session.CodeProtocol, Text: err.Error()}))
		return err
	}
	program.SetReadDeadline(time.Time{})

	id := open.ID
	open.ID = p.ownerSessionID(id)
	for i := range open.Replaces {
		open.Replaces[i] = p.ownerSessionID(open.Replaces[i])
	}
	frame, err := session.AppendOpen(nil, open)
	if err != nil {
		return err
	}
	if _, err := p.ownerConn.Write(frame); err != nil {
		return err
	}

	var accepted atomic.Bool
	responded := make(chan struct{})
	var sending sync.WaitGroup
	defer sending.Wait()
	sending.Go(func() {
		defer p.ownerConn.Close()
		last, err := copyFrames(p.ownerConn, from, p.boundary.admits)
		leftWithoutClose := last != session.TypeClose && !errors.Is(err, net.ErrClosed)
		mayBeResumed := ctx.Err() != nil || p.keep
		// If the program has disconnected without a CLOSE, end its session, unless it may still be
		// resumed. With keep, another program may resume it. If this agent is stopping, the same program
		// will.
		switch {
		case !leftWithoutClose, mayBeResumed:
		case accepted.Load():
			p.sendClose(closeTimeout)
		case !open.Resume: // a program that gives up on a resume tries again, and needs its session for that
			p.withdrawOpen(responded)
		}
	})

	fromOwner := bufio.NewReaderSize(p.ownerConn, session.MaxFrame)
	first, err := p.readFirstResponse(fromOwner, open.ID, id, &accepted)
	close(responded)
	if err != nil {
		program.Close()
		return err
	}
	if _, err := program.Write(first); err != nil {
		return nil // the program has disconnected; the sending goroutine ends too
	}
	return copyToProgram(program, fromOwner, newPacer(p.ownerConn))
}

// sendClose ends the session at the owner, for a program that has left without a CLOSE.
func (p *programStream) sendClose(timeout time.Duration) {
	_ = p.ownerConn.SetWriteDeadline(time.Now().Add(timeout))
	_, _ = p.ownerConn.Write(session.AppendClose(nil, session.CloseError{Code: session.CodeNormal, HasDied: true}))
}

// withdrawOpen ends the session that the owner may yet grant to a program that has left. The stream must stay open
// until the response arrives: an owner that cannot write its ACCEPT holds the session without reading the CLOSE.
func (p *programStream) withdrawOpen(responded <-chan struct{}) {
	timeout := abandonedOpenTimeout + p.target.RoundTrip
	expired := time.NewTimer(timeout)
	defer expired.Stop()

	p.sendClose(timeout)
	select {
	case <-responded:
	case <-expired.C:
	}
}

// readOpen reads the program's first frame, which must be an OPEN, and sets the fields that the agent controls.
func (p *programStream) readOpen(from *bufio.Reader) (session.Open, error) {
	f, size, err := nextFrame(from)
	if err != nil {
		return session.Open{}, err
	}
	defer from.Discard(size)
	if f.Type != session.TypeOpen {
		return session.Open{}, fmt.Errorf("read OPEN: %w: got %v", session.ErrProtocol, f.Type)
	}

	open, err := session.ParseOpen(f.Payload)
	open.User = fmt.Sprintf("user %d", p.caller.User)
	open.AgentEpoch = 0
	if servesBrowser := open.Unprivileged || open.Kind == "browser"; servesBrowser && p.caller.IsPrivileged() {
		open.AgentEpoch = p.config.Agent.Status().Epoch // the web UI is part of this agent
	}
	open.Unprivileged = open.Unprivileged || (open.ReadOnly && !p.caller.IsPrivileged())
	switch {
	case err != nil:
	case open.Claim != "" && !p.caller.IsPrivileged():
		err = fmt.Errorf("read OPEN: %w: user %d may not claim a device; run the program as %s", session.ErrProtocol, p.caller.User, system.Admin)
	case !p.resume:
		open.Device = p.target.Device
	case !open.Resume:
		err = fmt.Errorf("read OPEN: %w: a request that specifies the host must resume an existing session", session.ErrProtocol)
	}
	return open, err
}

// readFirstResponse reads and returns the owner's first frame. If it is an ACCEPT, readFirstResponse sets
// accepted, and replaces the session ID with programID.
func (p *programStream) readFirstResponse(from *bufio.Reader, id, programID session.ID, accepted *atomic.Bool) ([]byte, error) {
	f, size, err := nextFrame(from)
	if err != nil {
		return nil, err
	}
	defer from.Discard(size)
	if f.Type != session.TypeAccept {
		frame, _ := from.Peek(size)
		return append([]byte(nil), frame...), nil
	}

	accept, err := session.ParseAccept(f.Payload)
	if err != nil {
		return nil, err
	}
	if accept.ID != id {
		return nil, fmt.Errorf("read ACCEPT: %w: it is for a different session", session.ErrProtocol)
	}

	accepted.Store(true)
	p.uses.Tickets.Note(p.target.Owner, accept, 0) // for the next program
	if !accept.Resumed && !p.resume {
		p.uses.Opened(p.query, p.target)
	}
	accept.ID = programID
	return session.AppendAccept(nil, accept)
}

// ownerSessionID returns the session ID that the owner sees. It is a keyed hash of the program's own ID
// and its user, so no user can resume the session of another user or of an attachment. That protection is
// needed because "serialspan sessions" shows IDs to everyone, and the owner sees all users of this host as
// one peer.
func (p *programStream) ownerSessionID(programID session.ID) (id session.ID) {
	hash := hmac.New(sha256.New, p.config.SessionKey)
	fmt.Fprintf(hash, "%d %x", p.caller.User, programID[:])
	copy(id[:], hash.Sum(nil))
	return id
}

// nextFrame waits for a complete frame, and returns it with its size. It does not consume the frame from
// the reader.
func nextFrame(from *bufio.Reader) (session.Frame, int, error) {
	for {
		have, _ := from.Peek(from.Buffered())
		f, size, err := session.Decode(have)
		if size > 0 || err != nil {
			return f, size, err
		}
		if _, err := from.Peek(len(have) + 1); err != nil {
			return f, 0, err
		}
	}
}

// copyFrames copies only complete frames, so that the caller can send another frame afterwards. It returns
// the type of the last frame, and the error that stopped it. It stops before a frame for which admits returns false.
func copyFrames(to net.Conn, from *bufio.Reader, admits func(session.Frame) bool) (last session.Type, err error) {
	for {
		if _, _, err := nextFrame(from); err != nil {
			return last, err
		}

		have, _ := from.Peek(from.Buffered())
		whole, isAdmitted := 0, true
		for {
			f, size, err := session.Decode(have[whole:])
			if size == 0 || err != nil {
				break
			}
			if isAdmitted = admits(f); !isAdmitted {
				break
			}
			last = f.Type
			whole += size
		}

		if _, err := to.Write(have[:whole]); err != nil || !isAdmitted {
			return last, net.ErrClosed
		}
		from.Discard(whole)
	}
}

// copyToProgram copies data from the owner to the program. It returns nil if the program disconnects, and
// an error if the owner does.
func copyToProgram(program net.Conn, from *bufio.Reader, pace *pacer) error {
	for {
		if _, err := from.Peek(1); err != nil {
			program.Close()
			return err
		}
		have, _ := from.Peek(from.Buffered())
		if _, err := program.Write(pace.withPace(have)); err != nil {
			return nil
		}
		from.Discard(len(have))
	}
}
