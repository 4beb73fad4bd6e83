package attach_test

import (
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/bridge/profile"
)

// A client that half-closes still gets the reply, and is disconnected once the device has been quiet for 1 s.
func TestHalfClose(t *testing.T) {
	specs := map[client.Kind]client.AttachmentSpec{client.KindTCP: anyTCPPort, client.KindRFC2217: anyRFC2217Port, client.KindUnix: anyUnixSocket(t)}
	for _, kind := range listeners {
		spec := specs[kind]
		for _, spec.Busy = range []profile.Busy{profile.BusyKick, profile.BusyShare} {
			t.Run(fmt.Sprint(kind, " ", spec.Busy), func(t *testing.T) { onVirtualFixture(t, spec, checkHalfClose) })
		}
	}
}

func checkHalfClose(t *testing.T, b *virtualFixture) {
	conn := b.connect()
	_, _ = io.WriteString(conn, "AT\n")
	closeWrite(t, conn)
	wantRead(t, b.stick, []byte("AT\n"))

	b.sendFromDevice("OK\r\n", conn)
	replied := time.Now()
	_, err := io.ReadAll(conn)
	if quiet := time.Since(replied); err != nil || quiet < time.Second || quiet > 2*time.Second {
		t.Errorf("closed %v after the reply with error %v, want a clean close after 1 to 2 s", quiet, err)
	}

	synctest.Wait()
	if sessions := b.publisher.Sessions(); len(sessions) > 0 {
		t.Errorf("the owner has the sessions %+v, want none", sessions)
	}
}

// A half-closed client is disconnected after 5 s even if the device never goes quiet.
func TestHalfCloseOfChatteringDevice(t *testing.T) {
	onVirtualFixture(t, anyTCPPort, func(t *testing.T, b *virtualFixture) {
		conn := b.connect()
		b.sendToDevice(conn, "AT\n")
		closeWrite(t, conn)
		began := time.Now()

		var err error
		for err == nil {
			time.Sleep(50 * time.Millisecond)
			_, _ = b.stick.Write([]byte("."))
			_, err = conn.Read(make([]byte, 100))
		}
		if took := time.Since(began); errors.Is(err, os.ErrDeadlineExceeded) || took.Round(time.Second) != 5*time.Second {
			t.Errorf("the connection ended after %v with %v, want a close after 5 s", took, err)
		}
	})
}

func anyUnixSocket(t *testing.T) client.AttachmentSpec {
	spec := client.AttachmentSpec{Device: "lab"}
	spec.Unix.Link = filepath.Join(t.TempDir(), "s")
	return spec
}
