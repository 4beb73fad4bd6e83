package mesh

import (
	"context"
	"encoding/binary"
	"fmt"
	"io"
	"net"
	"slices"
	"sync"
	"time"

	"github.com/serialspan/serialspan/mesh/identity"
	"github.com/serialspan/serialspan/mesh/internal/chans"
	"github.com/serialspan/serialspan/mesh/problem"
)

// pingProtocol is the stream protocol of Ping. Each request is an 8-byte token. The response repeats the
// token, and adds the responder's wall clock as 8 bytes, in nanoseconds since 1970. Both numbers are big
// endian.
const pingProtocol = "ping/1"

// pingIdle is how long the responder keeps an idle ping stream open.
const pingIdle = 30 * time.Second

// Pong is the result of one ping.
type Pong struct {
	RoundTrip time.Duration
	Skew      time.Duration // how far the member's wall clock is ahead of ours, for display only
	Path      string        // Path, Endpoint and Lost have the same meaning as in Member
	Endpoint  string
	Lost      Loss
}

// Ping measures the round trip to a member n times over one stream, and pauses for gap between measurements.
// It passes every result to the callback each, and stops early if the callback returns false. It returns an
// error if the stream cannot be opened, or if a response does not arrive. Like Dial, it waits until a hub
// has reconnected the member.
func (m *Mesh) Ping(ctx context.Context, id identity.NodeID, n int, gap time.Duration, each func(Pong) bool) error {
	if slices.ContainsFunc(m.Keys().Diagnosis, func(p problem.Problem) bool { return p.Code == problem.IdentityRemoved }) {
		m.contact.TryAllMembers() // the removal may have lapsed since the last attempt
	}
	if err := m.asHub.AwaitReconnection(ctx, id); err != nil {
		return err
	}
	conn, err := m.quic.Dial(ctx, id, pingProtocol)
	if err != nil {
		return err
	}
	defer conn.Close()
	defer context.AfterFunc(ctx, func() { conn.SetDeadline(time.Unix(1, 0)) })()
	defer m.paths.InUse(id)()

	for i := range n {
		pong, err := m.ping(conn, uint64(i))
		if ctx.Err() != nil {
			return context.Cause(ctx)
		}
		if err != nil {
			return fmt.Errorf("ping host %s: %w", id, err)
		}

		path := m.paths.Status(id)
		pong.Path = path.Path
		pong.Endpoint = path.Endpoint
		pong.Lost = path.Lost

		if !each(pong) || i == n-1 {
			return nil
		}
		if !chans.Sleep(ctx, gap) {
			return context.Cause(ctx)
		}
	}
	return nil
}

func (m *Mesh) ping(conn net.Conn, token uint64) (Pong, error) {
	var out [8]byte
	binary.BigEndian.PutUint64(out[:], token)
	start := time.Now()
	if _, err := conn.Write(out[:]); err != nil {
		return Pong{}, err
	}
	var in [16]byte
	if _, err := io.ReadFull(conn, in[:]); err != nil {
		return Pong{}, err
	}
	p := Pong{RoundTrip: time.Since(start)}
	if binary.BigEndian.Uint64(in[:8]) != token {
		return Pong{}, fmt.Errorf("read response: it does not match the request")
	}
	there := int64(binary.BigEndian.Uint64(in[8:]))
	p.Skew = time.Duration(there-m.cfg.Wall().UnixNano()) + p.RoundTrip/2
	return p, nil
}

// servePings responds to the pings of other members until ctx ends.
func (m *Mesh) servePings(ctx context.Context) error {
	var running sync.WaitGroup
	defer running.Wait()
	for {
		conn, _, err := m.quic.Accept(ctx, pingProtocol)
		if err != nil {
			return nil
		}
		running.Go(func() {
			defer conn.Close()
			defer context.AfterFunc(ctx, func() { conn.SetDeadline(time.Unix(1, 0)) })()
			m.pong(conn)
		})
	}
}

func (m *Mesh) pong(conn net.Conn) {
	var buf [16]byte
	for {
		if err := conn.SetReadDeadline(time.Now().Add(pingIdle)); err != nil {
			return
		}
		if _, err := io.ReadFull(conn, buf[:8]); err != nil {
			return
		}
		binary.BigEndian.PutUint64(buf[8:], uint64(m.cfg.Wall().UnixNano()))
		if _, err := conn.Write(buf[:]); err != nil {
			return
		}
	}
}
