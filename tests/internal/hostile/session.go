package main

import (
	"context"
	"crypto/rand"
	"encoding/binary"
	"io"
	"log"
	mathrand "math/rand/v2"
	"strings"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/serialspan/serialspan/bridge/session"
	"github.com/serialspan/serialspan/mesh/canonical"
)

// openFrame returns the first frame of a session stream.
func (m *member) openFrame(o session.Open) ([]byte, error) {
	o.Protocol, o.Device, o.Window = session.Protocol, m.device, session.DefaultWindow
	_, _ = rand.Read(o.ID[:]) // never fails
	return session.AppendOpen(nil, o)
}

// giveUpStreams opens the device n times. Each time it sends a second frame after the OPEN, and closes the stream
// before the owner has read that frame.
func giveUpStreams(ctx context.Context, m *member) error {
	for range m.n {
		conn, err := m.dial(ctx, "serial/1")
		if err != nil {
			return err
		}
		text, err := m.openFrame(session.Open{Kind: "pty"})
		if err != nil {
			return err
		}
		text = binary.BigEndian.AppendUint64(append(text, byte(session.TypePing), 0, 8), 1)
		if _, err := conn.Write(text); err != nil {
			log.Printf("stream ended early: %v", err)
		}
		_ = conn.Close()
	}
	return nil
}

// opening is how many streams readAlong opens at the same time.
const opening = 16

// readAlong repeatedly opens the device read-only for the duration of -for. A third of the sessions are closed
// cleanly, a third are abandoned after the response, and the rest are abandoned immediately.
func readAlong(ctx context.Context, m *member) error {
	ctx, cancel := context.WithTimeout(ctx, m.lasts)
	defer cancel()

	var count atomic.Int64
	var all errgroup.Group
	for range opening {
		all.Go(func() error {
			for ctx.Err() == nil {
				conn, err := m.dial(ctx, "serial/1")
				if err != nil {
					continue // the target is refusing streams for now
				}

				text, err := m.openFrame(session.Open{Kind: "pty", ReadOnly: true})
				if err != nil {
					return err
				}
				n := count.Add(1)
				if n%3 == 0 {
					text = session.AppendClose(text, session.CloseError{Code: session.CodeNormal})
				}

				_, _ = conn.Write(text)
				if n%3 < 2 {
					_ = conn.SetReadDeadline(time.Now().Add(100 * time.Millisecond))
					_, _ = conn.Read(make([]byte, 100))
				}
				_ = conn.Close()
			}
			return nil
		})
	}

	err := all.Wait()
	log.Printf("%d opens", count.Load())
	return err
}

// sendControls opens n sessions. On each, it sends a one-minute break followed by a full window of controls.
func sendControls(ctx context.Context, m *member) error {
	var all errgroup.Group
	for range m.n {
		all.Go(func() error {
			conn, err := m.dial(ctx, "serial/1")
			if err != nil {
				return err
			}
			go func() { _, _ = io.Copy(io.Discard, conn) }()

			open, err := m.openFrame(session.Open{Kind: "pty"})
			if err != nil {
				return err
			}
			if _, err := conn.Write(open); err != nil {
				return err
			}

			text := strings.Repeat("x", session.MaxText)
			next := session.Control{Kind: session.KindBreak, Millis: 60_000}
			for i := range uint64(session.DefaultWindow) {
				frame, err := controlFrame(i, next)
				if err != nil {
					return err
				}
				if _, err := conn.Write(frame); err != nil {
					log.Printf("stream ended after %d controls: %v", i, err)
					return nil
				}
				next = session.Control{Kind: session.KindMark, Text: text, Line: text}
			}
			return nil
		})
	}
	return all.Wait()
}

// controlFrame returns a CONTROL frame with its offset.
func controlFrame(offset uint64, c session.Control) ([]byte, error) {
	body, err := canonical.Encoder().Marshal(c)
	if err != nil {
		return nil, err
	}
	frame := binary.BigEndian.AppendUint16([]byte{byte(session.TypeControl)}, uint16(8+len(body)))
	return append(binary.BigEndian.AppendUint64(frame, offset), body...), nil
}

// protocols lists the stream protocols that an agent accepts.
var protocols = []string{"serial/1", "serial/1", "signal/1", "admission/1", "registry/1", "gossip/1", "ping/1"}

// sendFrames sends random frames on n streams with random protocols. Session streams start with a valid OPEN.
func sendFrames(ctx context.Context, m *member) error {
	const workers = 8
	var all errgroup.Group
	for w := range workers {
		all.Go(func() error {
			random := mathrand.New(mathrand.NewPCG(uint64(w), 7))
			for range m.n / workers {
				protocol := protocols[random.IntN(len(protocols))]
				conn, err := m.dial(ctx, protocol)
				if err != nil {
					log.Printf("%s: %v", protocol, err)
					continue
				}

				if protocol == "serial/1" {
					open, err := m.openFrame(session.Open{Kind: "pty"})
					if err != nil {
						return err
					}
					_, _ = conn.Write(open)
				}

				for range 1 + random.IntN(6) {
					if _, err := conn.Write(randomFrame(random)); err != nil {
						break
					}
				}
				_ = conn.Close()
			}
			return nil
		})
	}

	if err := all.Wait(); err != nil {
		return err
	}
	return awaitTaken(ctx, m)
}

// awaitTaken waits until the target has accepted all earlier streams. The target accepts streams in order and at a
// limited rate, so it is enough to open one more and wait for the target to close it.
func awaitTaken(ctx context.Context, m *member) error {
	conn, err := m.dial(ctx, "serial/1")
	if err != nil {
		return err
	}
	defer conn.Close()
	_, _ = conn.Write(session.AppendClose(nil, session.CloseError{Code: session.CodeNormal})) // no OPEN, so it is refused
	_, _ = io.Copy(io.Discard, conn)
	return nil
}

// randomFrame returns a frame with a random type and payload. Its length field is usually correct.
func randomFrame(random *mathrand.Rand) []byte {
	b := make([]byte, 3+random.IntN(600))
	_, _ = rand.Read(b) // never fails
	b[0] = byte(random.IntN(12))
	if random.IntN(3) > 0 {
		binary.BigEndian.PutUint16(b[1:], uint16(len(b)-3))
	}
	if random.IntN(2) == 0 && len(b) > 11 {
		clear(b[3:11]) // use the valid offset 0
	}
	return b
}
