package link_test

import (
	"errors"
	"log/slog"
	"testing"
	"testing/synctest"

	"github.com/serialspan/serialspan/bridge/internal/bridgetest"
	"github.com/serialspan/serialspan/bridge/internal/stream/link"
	"github.com/serialspan/serialspan/bridge/session"
)

// TestCloseBeforeFailedWrite: the peer sends CLOSE and closes the stream, and a write fails before
// the reader runs. The reader still gets the CLOSE. Otherwise an owner would hold the session.
func TestCloseBeforeFailedWrite(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ours, theirs := bridgetest.NewStreams(4096)
		l := link.NewOwner(session.ID{1}, 0, struct{ link.Sink }{}, slog.New(slog.DiscardHandler))
		if _, err := theirs.Write(session.AppendClose(nil, session.CloseError{Code: session.CodeNormal})); err != nil {
			t.Fatal(err)
		}
		_ = theirs.Close()
		if err := l.Connect(ours, 0, session.DefaultWindow); err != nil { // sends a PING
			t.Fatal(err)
		}
		synctest.Wait()
		err := l.Serve(ours, link.NewFrameReader(ours))
		if _, ok := errors.AsType[*session.CloseError](err); !ok {
			t.Errorf("Serve = %v, want the peer's CLOSE", err)
		}
	})
}
