package publish_test

import (
	"bytes"
	"errors"
	"io"
	"testing"
	"testing/synctest"
	"time"

	"github.com/serialspan/serialspan/bridge/internal/bridgetest"
	"github.com/serialspan/serialspan/bridge/internal/stream/link"
	"github.com/serialspan/serialspan/bridge/publish"
	"github.com/serialspan/serialspan/bridge/session"
	"github.com/serialspan/serialspan/mesh/identity"
	"github.com/serialspan/serialspan/registry"
)

func TestServeRefusesJunk(t *testing.T) {
	open, err := session.AppendOpen(nil, session.Open{
		Protocol: session.Protocol, Device: "garage-zwave", ID: session.ID{1}, Take: session.TakeNormal, Window: 1000,
	})
	if err != nil {
		t.Fatal(err)
	}
	hole := append([]byte{byte(session.TypeData), 0, 9}, 0, 0, 0, 0, 0, 0, 0, 77, 'x')

	tests := []struct {
		name  string
		bytes []byte
		want  session.Code
	}{
		{"no frame", []byte("GET / HTTP/1.1\r\n"), session.CodeProtocol},
		{"DATA first", hole, session.CodeProtocol},
		{"an unknown device", bytes.Replace(open, []byte("zwave"), []byte("zwavf"), 1), session.CodeNotFound},
		{"a hole in the data", append(bytes.Clone(open), hole...), session.CodeProtocol},
		{"a second OPEN", append(bytes.Clone(open), open...), session.CodeProtocol},
		{"nothing", nil, session.CodeProtocol},
	}

	for _, test := range tests {
		t.Run(test.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				f := bridgetest.NewFixture(t, publish.Config{}, bridgetest.Zwave)
				defer f.Close()
				port := f.Port(bridgetest.Zwave.Path)

				a, b := bridgetest.NewStreams(65536)
				served := make(chan error, 1)
				f.Running.Go(func() { served <- f.Publisher.Serve(f.OwnerCtx, b, identity.NodeID{1}) })
				if _, err := a.Write(test.bytes); err != nil {
					t.Fatal(err)
				}
				if err := <-served; err == nil {
					t.Error("Serve = nil, want an error")
				}

				all, _ := io.ReadAll(a)
				var closed *session.CloseError
				for len(all) > 0 {
					frame, n, err := session.Decode(all)
					if err != nil || n == 0 {
						t.Fatalf("decode the owner's response %x: %v", all, err)
					}
					if all = all[n:]; frame.Type == session.TypeClose {
						if closed, err = session.ParseClose(frame.Payload); err != nil {
							t.Fatal(err)
						}
					}
				}

				if !errors.Is(closed, test.want) {
					t.Errorf("CLOSE = %v, want %v", closed, test.want)
				}
				if n := port.ToDevice.Len(); n != 0 {
					t.Errorf("%d bytes reached the device, want 0", n)
				}
				if d := f.Device("garage-zwave"); d.State != registry.StateAvailable {
					t.Errorf("state = %v, want available", d.State)
				}
			})
		})
	}
}

// A host opens many streams without sending OPEN. Handshakes are limited per host, so this delays only its own
// streams.
func TestServeSilentStreams(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := bridgetest.NewFixture(t, publish.Config{}, bridgetest.Zwave)
		defer f.Close()
		synctest.Wait()

		for range 16 {
			_, b := bridgetest.NewStreams(100)
			f.Running.Go(func() { _ = f.Publisher.Serve(f.OwnerCtx, b, identity.NodeID{1}) })
		}
		synctest.Wait()

		for _, test := range []struct {
			node byte
			want time.Duration
		}{{2, 0}, {1, link.HandshakeTimeout}} {
			began := time.Now()
			p, err := f.TryOwner(identity.NodeID{test.node}, session.Open{Device: "garage-zwave", Take: session.TakeNormal})
			if err != nil {
				t.Fatal(err)
			}
			if took := time.Since(began); took != test.want {
				t.Errorf("node %d waited %v, want %v", test.node, took, test.want)
			}
			p.Close()
		}
	})
}
