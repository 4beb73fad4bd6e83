package publish

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"sync"
	"testing"

	"github.com/serialspan/serialspan/bridge/profile"
)

// An open needs Publisher.mu. So a reconcile must check each path of a rule only once, and must not hold mu meanwhile.
func TestPathsAreReadOnceWithoutTheLock(t *testing.T) {
	dir, err := filepath.EvalSymlinks(t.TempDir())
	if err != nil {
		t.Fatal(err)
	}

	var config Config
	var ports []profile.Candidate
	var links []string
	for n := range 48 {
		tty, link := filepath.Join(dir, fmt.Sprint("tty", n)), filepath.Join(dir, fmt.Sprint("link", n))
		if err := errors.Join(os.WriteFile(tty, nil, 0o600), os.Symlink(tty, link)); err != nil {
			t.Fatal(err)
		}
		ports, links = append(ports, profile.Candidate{Path: tty}), append(links, link)
		config.Policy.Rules = append(config.Policy.Rules, profile.Rule{Match: profile.Match{Path: link}, Name: fmt.Sprint("meter", n)})
	}
	last := filepath.Join(dir, "last")
	config.Policy.Rules = append(config.Policy.Rules, profile.Rule{Match: profile.Match{Path: last}})

	var p *Publisher
	checks := map[string]int{}
	config.Ports.Discover = func() ([]profile.Candidate, error) { return ports, nil }
	config.Ports.Exists = func(path string) bool {
		checks[path]++
		if !p.mu.TryLock() {
			t.Errorf("%s is checked under the lock", path)
			return path != last
		}
		p.mu.Unlock()

		if path == last { // from now on, a rule matches its port only if its link is not read again
			for _, link := range links {
				_ = os.Remove(link) // it is already gone at the second check
			}
		}
		return path != last
	}

	p = New(config)
	var running sync.WaitGroup
	ctx, cancel := context.WithCancel(t.Context())
	defer running.Wait()
	defer cancel()
	p.reconcile(ctx, &running, false)

	for n, link := range links {
		if checks[link] != 1 {
			t.Errorf("%s was checked %d times, want once", link, checks[link])
		}
		if d := p.device(fmt.Sprint("meter", n)); d == nil || d.View().Hardware.Path != ports[n].Path {
			t.Errorf("meter%d is not the device for %s, so its link was read again", n, ports[n].Path)
		}
	}
	if p.pathsChanged() {
		t.Error("pathsChanged = true, want false")
	}
}
