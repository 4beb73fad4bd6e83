package main

import (
	"context"
	"crypto/rand"
	"fmt"
	"log"
	"net"
	"time"

	"golang.org/x/sync/errgroup"
)

// flood runs several load attacks at once for the duration of -for: repeated device opens, idle streams on every
// protocol, fake members and junk broadcasts.
func flood(ctx context.Context, m *member) error {
	if err := inventMembers(ctx, m); err != nil { // send one batch first, since few get through under load
		return err
	}

	ctx, cancel := context.WithTimeout(ctx, m.lasts)
	defer cancel()
	var all errgroup.Group
	all.Go(func() error { return readAlong(ctx, m) })
	all.Go(func() error { return holdStreams(ctx, m) })
	all.Go(func() error { return tellNews(ctx, m) })
	all.Go(func() error {
		told := 0
		for ctx.Err() == nil {
			if err := inventMembers(ctx, m); err == nil {
				told += m.n
			}
		}
		log.Printf("%d made-up members", told)
		return nil
	})
	return all.Wait()
}

// heldStreams is the number of streams that holdStreams keeps open. It is below the per-member limit, so that the
// other attacks can open streams too.
const heldStreams = 128

// holdStreams opens idle streams on every protocol until ctx is done. It closes the oldest whenever more than
// heldStreams are open.
func holdStreams(ctx context.Context, m *member) error {
	var opened int
	var held []net.Conn
	for ctx.Err() == nil {
		for _, protocol := range protocols {
			conn, err := m.dial(ctx, protocol)
			if err != nil {
				continue // the target is refusing streams for now
			}
			opened++
			if held = append(held, conn); len(held) > heldStreams {
				_ = held[0].Close()
				held = held[1:]
			}
		}
	}

	for _, conn := range held {
		_ = conn.Close()
	}
	log.Printf("%d silent streams", opened)
	return nil
}

// tellNews broadcasts 1000 random messages per second until ctx is done.
func tellNews(ctx context.Context, m *member) error {
	told := 0
	tick := time.NewTicker(time.Millisecond)
	defer tick.Stop()
	message := make([]byte, 1000)
	for {
		select {
		case <-ctx.Done():
			log.Printf("%d news", told)
			return nil
		case <-tick.C:
		}
		_, _ = rand.Read(message) // never fails
		told++
		m.mesh.Broadcast(fmt.Sprint("news ", told), message)
	}
}
