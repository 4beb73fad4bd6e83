package owner

import (
	"context"
	"errors"
	"net"
	"sync"
	"time"

	"github.com/serialspan/serialspan/bridge/publish"
	"github.com/serialspan/serialspan/bridge/session"
	"github.com/serialspan/serialspan/cmd/serialspan/internal/agent/cluster"
	"github.com/serialspan/serialspan/mesh/identity"
)

// streamsEndTimeout limits how long session streams stay open after the publisher has stopped.
const streamsEndTimeout = 3 * time.Second

// serveSessions hands the session streams of consumers to the publisher, until ctx is done.
//
// The streams outlive ctx, because the stopping publisher sends a CLOSE on each. A consumer that has read it
// keeps its program's later commands for the next agent. Without the CLOSE, the consumer would add them to the
// old session, and drop them when that session cannot be resumed.
func (o *Owner) serveSessions(ctx context.Context, publisherStopped <-chan struct{}) error {
	streamsCtx, abortStreams := context.WithCancel(context.WithoutCancel(ctx))
	defer abortStreams()

	var sessions sync.WaitGroup
	err := o.acceptSessions(ctx, func(conn net.Conn, from identity.NodeID) {
		sessions.Go(func() {
			if o.recovery.await(ctx, from) != nil {
				_ = conn.Close() // the consumer tries again
				return
			}
			o.serveSession(streamsCtx, conn, from, ctx.Done())
		})
	})

	if ctx.Err() == nil { // the mesh has failed, so no CLOSE can be sent
		abortStreams()
	} else {
		<-publisherStopped
		defer time.AfterFunc(streamsEndTimeout, abortStreams).Stop()
	}
	sessions.Wait()
	return err
}

// acceptSessions calls handle for each new session stream, until ctx is done or the mesh fails.
func (o *Owner) acceptSessions(ctx context.Context, handle func(net.Conn, identity.NodeID)) error {
	o.cluster.AwaitPorts(ctx) // before the first listing, the publisher would respond that it has no such device
	for {
		conn, from, err := o.mesh.Accept(ctx, cluster.SessionProtocol)
		if err != nil {
			return err
		}
		handle(conn, from)
	}
}

// serveSession serves one stream until it ends or ctx is done. stopping is closed when the agent begins to stop.
func (o *Owner) serveSession(ctx context.Context, conn net.Conn, from identity.NodeID, stopping <-chan struct{}) {
	if remote, isRemote := conn.(remoteStream); isRemote {
		defer context.AfterFunc(ctx, func() { _ = remote.Close() })()
		lingering := &lingeringStream{remoteStream: remote, stopping: stopping}
		defer lingering.finish()
		conn = lingering
	}

	err := o.Publisher.Serve(ctx, conn, from)
	if err == nil {
		return
	}

	if _, isClose := errors.AsType[*session.CloseError](err); !isClose {
		o.mesh.Expect(from) // the stream broke, and the consumer's program may be waiting for a new path
	}
	o.log.Debug("session ended", "node", from.Short(), "err", err)
	o.recordRefusal(from, err)
	if errors.Is(err, session.CodeBusy) || errors.Is(err, session.CodeFull) {
		o.cluster.RevealPolls()
	}
}

// EndRestarted ends the sessions that have died with a member's agent. Call it when the members have changed.
func (o *Owner) EndRestarted() {
	members := sync.OnceValue(o.mesh.Members) // usually no session needs them
	publish.RestartsOf(o.Publisher).Apply(func(id identity.NodeID) uint64 {
		for _, m := range members() {
			if m.ID == id {
				return m.Epoch
			}
		}
		return 0
	})
}
