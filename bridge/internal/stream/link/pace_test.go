package link_test

import (
	"errors"
	"io"
	"net"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/serialspan/serialspan/bridge/internal/stream/link"
	"github.com/serialspan/serialspan/bridge/session"
)

type pacedConn struct {
	net.Conn
	pace session.Pace
}

func (c pacedConn) Gap() time.Duration { return c.pace.Gap }
func (c pacedConn) IsMetered() bool    { return c.pace.Metered }

// Bytes that are waiting to be batched are still sent when the link closes.
func TestGatheredBytesLeaveBeforeClose(t *testing.T) {
	for _, pace := range []session.Pace{{Metered: true}, {Gap: 500 * time.Millisecond}} {
		synctest.Test(t, func(t *testing.T) {
			program := newLocal(window)
			a, b := newOwner(newLocal(0)), newConsumer(program)
			pipe, y := net.Pipe()
			x := pacedConn{pipe, pace}
			if err := errors.Join(a.Connect(x, 0, window), b.Connect(y, 0, window)); err != nil {
				t.Fatal(err)
			}
			var serving sync.WaitGroup
			serving.Go(func() { _ = a.Serve(x, link.NewFrameReader(x)) })
			serving.Go(func() { _ = b.Serve(y, link.NewFrameReader(y)) })

			for range 100 {
				time.Sleep(16 * time.Millisecond)
				_, _ = a.Send([]byte("."))
			}
			a.Close(session.CloseError{Code: session.CodeNormal})
			serving.Wait()
			synctest.Wait()

			if got, _ := program.have(); got != strings.Repeat(".", 100) {
				t.Errorf("%+v: %d of 100 bytes have arrived", pace, len(got))
			}

			b.Close(session.CloseError{Code: session.CodeNormal})
			a.Wait()
			b.Wait()
		})
	}
}

// askedConn counts the calls of Gap.
type askedConn struct {
	pacedConn
	roundTrip time.Duration
	asked     *atomic.Int32
}

func (c askedConn) RoundTrip() time.Duration { return c.roundTrip }
func (c askedConn) Gap() time.Duration       { c.asked.Add(1); return c.pace.Gap }

func TestOnlyIdleLANRequestsSkipCongestionCheck(t *testing.T) {
	const ms = time.Millisecond
	for name, c := range map[string]struct {
		roundTrip, gap, pause time.Duration
		asksFirst             bool
	}{
		"request on a LAN":   {ms, 0, 700 * ms, false},
		"stream on a LAN":    {ms, 0, 30 * ms, true},
		"full LAN":           {ms, 50 * ms, 700 * ms, true},
		"long line":          {50 * ms, 0, 700 * ms, true},
		"unknown round trip": {0, 0, 700 * ms, true},
	} {
		synctest.Test(t, func(t *testing.T) {
			a, b := newOwner(newLocal(0)), newConsumer(newLocal(window))
			pipe, y := net.Pipe()
			x := askedConn{pacedConn{pipe, session.Pace{Gap: c.gap}}, c.roundTrip, new(atomic.Int32)}
			if err := errors.Join(a.Connect(x, 0, window), b.Connect(y, 0, window)); err != nil {
				t.Fatal(err)
			}
			var serving sync.WaitGroup
			serving.Go(func() { _ = a.Serve(x, link.NewFrameReader(x)) })
			serving.Go(func() { _ = b.Serve(y, link.NewFrameReader(y)) })

			time.Sleep(100 * ms)
			_, _ = a.Send([]byte("."))
			time.Sleep(c.pause)
			x.asked.Store(0)
			_, _ = a.Send([]byte("."))
			synctest.Wait()
			first := x.asked.Load()
			time.Sleep(session.UnackedPingAfter + ms)

			if (first > 0) != c.asksFirst || x.asked.Load() == 0 {
				t.Errorf("%s: Gap was called %d times during Send and %d in total; want at least one call, and one during Send: %v", name, first, x.asked.Load(), c.asksFirst)
			}

			a.Close(session.CloseError{Code: session.CodeNormal})
			b.Close(session.CloseError{Code: session.CodeNormal})
			serving.Wait()
			a.Wait()
			b.Wait()
		})
	}
}

// congestedConn is a stream on a congested link. The peer's host is reachable until the time cut.
type congestedConn struct {
	net.Conn
	cut time.Time
}

func (c congestedConn) IsCongested(within time.Duration) bool { return time.Since(c.cut) < within }

func TestSilentStreamIsKeptWhileThePeerIsHeard(t *testing.T) {
	const s = time.Second
	for name, c := range map[string]struct {
		extends             bool
		maxStale, cut, want time.Duration
	}{
		"a cut":                   {true, 0, 0, 2 * s},
		"a later cut":             {true, 0, 7 * s, 9 * s},
		"the wait is bounded":     {true, 0, time.Hour, 30 * s},
		"bytes have an age":       {true, time.Minute, time.Hour, 2 * s},
		"commands have deadlines": {false, 0, time.Hour, 2 * s},
	} {
		synctest.Test(t, func(t *testing.T) {
			l, began := newOwner(newLocal(0)), time.Now()
			pipe, peer := net.Pipe()
			go func() { _, _ = io.Copy(io.Discard, peer) }()
			conn := congestedConn{pipe, began.Add(c.cut)}
			l.SetMaxStale(c.maxStale)
			if c.extends {
				l.SetExtending()
			}
			if err := l.Connect(conn, 0, window); err != nil {
				t.Fatal(err)
			}

			_, _ = l.Send([]byte("."))
			err := l.Serve(conn, link.NewFrameReader(conn))
			if took := time.Since(began); !errors.Is(err, session.ErrSilent) || took.Round(s/10) != c.want {
				t.Errorf("%s: %v after %v, want %v", name, err, took, c.want)
			}

			l.Close(session.CloseError{Code: session.CodeNormal})
			l.Wait()
		})
	}
}
