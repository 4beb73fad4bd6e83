package inventory

import (
	"os"
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"

	"github.com/serialspan/serialspan/bridge/profile"
)

// udevHost is a host whose ttys are regular files. Its rule matches a symlink, and names that stick "lock".
type udevHost struct {
	machine
	dir, link string
}

func newUdevHost(t *testing.T) *udevHost {
	dir, err := filepath.EvalSymlinks(t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	h := &udevHost{machine: machine{t: t}, dir: dir, link: filepath.Join(dir, "link")}
	h.policy = profile.Policy{Publish: profile.PublishAll, Rules: []profile.Rule{{Match: profile.Match{Path: h.link}, Name: "lock"}}}
	h.boot()
	return h
}

func (h *udevHost) boot() {
	h.start()
	h.found.config.Host.Exists = func(path string) bool {
		_, err := os.Stat(path)
		return err == nil
	}
}

func (h *udevHost) must(err error) {
	h.t.Helper()
	if err != nil {
		h.t.Fatal(err)
	}
}

func (h *udevHost) stick(serial, port, tty string) profile.Candidate {
	c := adapter(serial, port)
	c.Path = filepath.Join(h.dir, tty)
	h.must(os.WriteFile(c.Path, nil, 0o600))
	return c
}

func TestReturningStickWaitsForItsLink(t *testing.T) {
	unplug := func(h *udevHost) { h.has("unplugged", nil, "lock away") }
	for name, row := range map[string]struct {
		serial, port string
		leave        func(*udevHost)
	}{
		"replug":                        {"L0CK77", "1-1", unplug},
		"replug between two listings":   {"L0CK77", "1-1", func(*udevHost) {}},
		"reboot":                        {"L0CK77", "1-1", (*udevHost).boot},
		"moved without a serial number": {"", "1-3", unplug},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				h := newUdevHost(t)
				lock := h.stick(row.serial, "1-1", "tty0")
				h.must(os.Symlink(lock.Path, h.link))
				h.has("at first", list(lock), "lock 1-1")
				h.must(os.Remove(h.link))
				row.leave(h)

				both := list(h.stick(row.serial, row.port, "tty1"), h.stick("METER7", "1-2", "tty2"))
				h.has("without the link", both, "garage-serial 1-2", "lock away")
				time.Sleep(4900 * time.Millisecond)
				h.has("udev is slow", both, "garage-serial 1-2", "lock away")
				h.must(os.Symlink(both[0].Path, h.link))
				h.has("with the link", both, "garage-serial 1-2", "lock "+row.port)
				if h.again != 0 {
					t.Errorf("a rescan is scheduled in %v, want none", h.again)
				}
			})
		})
	}
}

func TestWaitForLinkEnds(t *testing.T) {
	waiting := func(t *testing.T) (*udevHost, []profile.Candidate) {
		h := newUdevHost(t)
		lock := list(h.stick("L0CK77", "1-1", "tty0"))
		h.must(os.Symlink(lock[0].Path, h.link))
		h.has("at first", lock, "lock 1-1")
		h.must(os.Remove(h.link))
		h.has("without the link", lock, "lock away")
		return h, lock
	}

	synctest.Test(t, func(t *testing.T) {
		h, lock := waiting(t)
		time.Sleep(3 * time.Second)
		h.has("unplugged during the wait", nil, "lock away")
		h.has("the wait starts again", lock, "lock away")

		began := time.Now()
		for h.again > 0 && time.Since(began) < time.Minute {
			time.Sleep(h.again)
			_, h.again = rescan(h.found, lock)
		}
		if waited := time.Since(began); waited != 5*time.Second {
			t.Errorf("waited %v for the link, want 5s", waited)
		}
		h.has("the link never comes", lock, "garage-serial 1-1")

		h, lock = waiting(t)
		h.policy.Rules = nil
		h.has("the rule is deleted", lock, "garage-serial 1-1")
	})
}

func TestRenumberedStickDoesNotWait(t *testing.T) {
	h := newUdevHost(t)
	lock := h.stick("L0CK77", "1-1", "tty0")
	h.policy.Rules[0].Match.Path = lock.Path
	h.has("at first", list(lock), "lock 1-1")
	h.must(os.Remove(lock.Path))
	h.has("unplugged", nil, "lock away")
	h.has("another tty", list(h.stick("L0CK77", "1-1", "tty1")), "garage-serial 1-1")
}
