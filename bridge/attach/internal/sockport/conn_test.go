package sockport_test

import (
	"bytes"
	"errors"
	"io"
	"math/rand/v2"
	"net"
	"os"
	"sync"
	"testing"
	"time"

	"github.com/serialspan/serialspan/bridge/attach/internal/sockport"
	"github.com/serialspan/serialspan/tests/wait"
)

// connect returns both ends of a TCP connection.
func connect(t *testing.T) (client *net.TCPConn, served *sockport.Conn) {
	t.Helper()
	l, err := net.ListenTCP("tcp", &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1)})
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	if client, err = net.DialTCP("tcp", nil, l.Addr().(*net.TCPAddr)); err != nil {
		t.Fatal(err)
	}
	conn, err := l.Accept()
	if err != nil {
		t.Fatal(err)
	}
	served = sockport.NewConn(conn)
	wait.CloseIfHung(t, "the connection", served)
	t.Cleanup(func() { _, _ = client.Close(), served.Close() })
	return client, served
}

func TestCloseBehindUnreadBytes(t *testing.T) {
	client, served := connect(t)
	if _, err := client.Write([]byte("last words")); err != nil || served.HasClosed() {
		t.Fatalf("Write = %v and HasClosed = %v, want nil and false", err, served.HasClosed())
	}

	if err := client.CloseWrite(); err != nil {
		t.Fatal(err)
	}
	wait.Until(t, "the close is seen", served.HasClosed)
	if served.IsGone() {
		t.Error("IsGone = true after a half-close, want false")
	}
	if all, err := io.ReadAll(served); string(all) != "last words" || err != nil {
		t.Errorf("read %q, %v, want the data sent before the close", all, err)
	}

	_ = client.Close()
	wait.Until(t, "writes show that the client is gone", func() bool {
		_, _ = served.Write([]byte("x")) // the first write triggers a TCP reset from the client
		return served.IsGone()
	})
}

// Calling HasClosed between reads must not consume data. The client sends far more than any buffer holds.
func TestHasClosedConsumesNoData(t *testing.T) {
	client, served := connect(t)
	sent := make([]byte, 4<<20)
	_, _ = rand.NewChaCha8([32]byte{}).Read(sent) // never fails
	var sending sync.WaitGroup
	defer sending.Wait()
	sending.Go(func() {
		_, _ = client.Write(sent) // the comparison below catches a failed write
		_ = client.CloseWrite()
	})
	var got bytes.Buffer
	for err := error(nil); err == nil; served.HasClosed() {
		_, err = io.CopyN(&got, served, 50_000)
	}
	if !bytes.Equal(got.Bytes(), sent) {
		t.Errorf("read %d bytes, which differ from the %d that were sent", got.Len(), len(sent))
	}
}

func TestDeadlineAndCloseEndARead(t *testing.T) {
	_, served := connect(t)
	_ = served.SetReadDeadline(time.Now().Add(10 * time.Millisecond))
	if _, err := served.Read(make([]byte, 1)); !errors.Is(err, os.ErrDeadlineExceeded) {
		t.Errorf("Read past the deadline = %v, want ErrDeadlineExceeded", err)
	}
	_ = served.SetReadDeadline(time.Time{})
	time.AfterFunc(10*time.Millisecond, func() { _ = served.Close() })
	if _, err := served.Read(make([]byte, 1)); !errors.Is(err, net.ErrClosed) {
		t.Errorf("Read during Close = %v, want net.ErrClosed", err)
	}
}
