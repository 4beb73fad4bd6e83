package console

import (
	"context"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/serialspan/serialspan/bridge/line"
)

// recorder is a fake port that records each write with a timestamp.
type recorder struct {
	settings line.Settings
	began    time.Time

	mu     sync.Mutex
	writes []string
	isAway bool
}

func (*recorder) IsStale(waited time.Duration) bool { return waited > time.Hour }

func (r *recorder) WriteAged(p []byte, waited time.Duration) (int, error) {
	if r.IsStale(waited) {
		return len(p), nil
	}

	r.mu.Lock()
	defer r.mu.Unlock()
	if r.isAway {
		return 0, errAway
	}
	r.writes = append(r.writes, fmt.Sprintf("%v %s", time.Since(r.began), p))
	return len(p), nil
}

func (r *recorder) Line() line.Settings    { return r.settings }
func (*recorder) Drain() error             { return nil }
func (*recorder) ResetOutputBuffer() error { return nil }

func (r *recorder) setAway(isAway bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.isAway = isAway
}

func (r *recorder) want(t *testing.T, writes string) {
	t.Helper()
	r.mu.Lock()
	defer r.mu.Unlock()
	if have := strings.Join(r.writes, ", "); have != writes {
		t.Errorf("the port got %q, want %q", have, writes)
	}
}

func TestPauses(t *testing.T) {
	const ms = time.Millisecond
	long := strings.Repeat("x", pacedPiece)

	for name, test := range map[string]struct {
		char, line time.Duration
		settings   line.Settings
		in         []string
		want       string
	}{
		"none":                {0, 0, line.Default(), []string{"a\rb\r", "c"}, "0s a\rb\r, 0s c"},
		"characters":          {5 * ms, 0, line.Settings{}, []string{"a\r", "b"}, "0s a, 5ms \r, 10ms b"},
		"each kind of line":   {0, 100 * ms, line.Settings{}, []string{"ab\r\ncd\re\n\nf"}, "0s ab\r\n, 100ms cd\r, 200ms e\n, 300ms \n, 400ms f"},
		"CR LF in two writes": {0, 100 * ms, line.Settings{}, []string{"a\r", "\n", "b"}, "0s a\r, 0s \n, 100ms b"},
		"both":                {5 * ms, 100 * ms, line.Settings{}, []string{"a\r\nb"}, "0s a, 5ms \r, 10ms \n, 110ms b"},
		"a slow line":         {0, 10 * ms, line.Settings{Baud: 1000, DataBits: 8}, []string{"abc\nd"}, "0s abc\n, 50ms d"},
		"parity, 2 stop bits": {ms, 0, line.Settings{Baud: 1000, DataBits: 7, Parity: line.ParityEven, StopBits: line.StopTwo}, []string{"ab"}, "0s a, 12ms b"},
		"a long line":         {0, 10 * ms, line.Settings{Baud: 10000, DataBits: 8}, []string{long + "y"}, "0s " + long + ", 64ms y"},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				port := &recorder{settings: test.settings, began: time.Now()}
				p := &pacer{port: port, charDelay: test.char, lineDelay: test.line}
				for _, text := range test.in {
					if n, err := p.write(t.Context(), []byte(text), time.Now()); n != len(text) || err != nil {
						t.Fatalf("write returned %d, %v; want %d, nil", n, err, len(text))
					}
				}
				port.want(t, test.want)
			})
		})
	}
}

// paste is the fixture of TestBacklog: a queue of pasted text, which is written to a fake port at one line a second.
type paste struct {
	*backlog
	port *recorder
	told []string
	gone chan int // receives the number of lost bytes
	end  context.CancelFunc
}

func (p *paste) add(typed []byte) { p.backlog.add(typed, time.Now()) }

func TestBacklog(t *testing.T) {
	for name, test := range map[string]struct {
		scenario   func(*testing.T, *paste)
		want, told string
	}{
		"a paste": {func(t *testing.T, p *paste) {
			if !p.busy() {
				t.Error("a command would overtake the paste")
			}
			time.Sleep(time.Minute)
			p.add([]byte("\x03")) // the backlog is empty by now, so Ctrl-C is sent as data
		}, "0s a\r, 1s b\r, 2s c\r, 1m0s \x03", ""},
		"Ctrl-C":            {func(_ *testing.T, p *paste) { p.add([]byte("\x03")) }, "0s a\r, 1s \x03", "stopped: 4 B"},
		"Ctrl-C in a paste": {func(_ *testing.T, p *paste) { p.add([]byte("\x03d")) }, "0s a\r, 1s b\r, 2s c\r, 3s \x03d", ""},
		"the console ends":  {func(_ *testing.T, p *paste) { p.end(); p.stop() }, "0s a\r", "stopped: 4 B"},
		"the device is away": {func(t *testing.T, p *paste) {
			p.port.setAway(true)
			if n := <-p.gone; n != 4 {
				t.Errorf("%d bytes count as lost, want 4", n)
			}
			p.port.setAway(false)
		}, "0s a\r", ""},
		"stale keys": {func(_ *testing.T, p *paste) {
			p.backlog.add([]byte("x\ry\r"), time.Now().Add(-2*time.Hour))
			p.add([]byte("d"))
		}, "0s a\r, 1s b\r, 2s c\r, 3s d", ""},
		"too much": {func(_ *testing.T, p *paste) {
			p.add(make([]byte, maxBacklog))
			p.add([]byte("its end"))
			time.Sleep(time.Minute)
			p.add([]byte("later"))
		}, "0s a\r, 1s b\r, 2s c\r, 1m0s later", "discarding what you type"},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				p := &paste{port: &recorder{began: time.Now()}, gone: make(chan int, 1)}
				p.backlog = &backlog{
					pacer: &pacer{port: p.port, lineDelay: time.Second}, added: make(chan struct{}, 1),
					show: func(text string) { p.told = append(p.told, text) }, sent: func(int) {}, lost: func(n int) { p.gone <- n },
				}
				ctx, end := context.WithCancel(t.Context())
				p.end = end
				go p.run(ctx)

				p.add([]byte("a\rb\rc\r"))
				synctest.Wait()
				test.scenario(t, p)
				time.Sleep(time.Hour)

				p.port.want(t, test.want)
				if told := strings.Join(p.told, "\n"); len(p.told) != min(len(test.told), 1) || !strings.Contains(told, test.told) || p.busy() {
					t.Errorf("got the message %q and busy=%v, want %q and false", told, p.busy(), test.told)
				}
			})
		})
	}
}

// Pressing Ctrl-C or closing the console stops a file transfer immediately, even during a line delay.
func TestFileWithPauses(t *testing.T) {
	path := filepath.Join(t.TempDir(), "script")
	if err := os.WriteFile(path, []byte("a\nb\nc\n"), 0o600); err != nil {
		t.Fatal(err)
	}

	for _, stop := range []func(*consoleFile){(*consoleFile).abort, func(f *consoleFile) { f.join(time.Millisecond) }} {
		synctest.Test(t, func(t *testing.T) {
			port := &recorder{began: time.Now()}
			f := &consoleFile{port: port, pacer: &pacer{port: port, lineDelay: time.Minute}, messages: io.Discard, sent: func(int) {}, restoreOnPanic: func() {}}
			if err := f.start(path); err != nil {
				t.Fatal(err)
			}

			time.Sleep(90 * time.Second)
			stop(f)
			synctest.Wait()
			if f.busy() {
				t.Error("the file is still being sent")
			}
			port.want(t, "0s a\n, 1m0s b\n")
		})
	}
}
