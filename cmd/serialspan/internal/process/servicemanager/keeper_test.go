package servicemanager_test

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/serialspan/serialspan/cmd/serialspan/internal/process/servicemanager"
	"github.com/serialspan/serialspan/tests/wait"
)

// keepVariable lists the names of files that the child process stores with the manager. A name prefixed with "-"
// is dropped instead.
const keepVariable = "SERVICEMANAGER_TEST_KEEP"

func keepSome(m *servicemanager.Manager, names []string) {
	for _, name := range names {
		r, w, err := os.Pipe()
		if err == nil {
			_, err = w.WriteString("text of " + name)
		}
		if dropped, drop := strings.CutPrefix(name, "-"); drop {
			err = errors.Join(err, m.Drop(dropped))
		} else {
			err = errors.Join(err, m.Keep(name, r))
		}
		if err != nil {
			fmt.Println(err)
		}
	}
}

// startKeeper starts a keeper. It returns the environment variable that points to it, and a function that stops
// it.
func startKeeper(t *testing.T, patience time.Duration) (variable string, stop func()) {
	t.Helper()
	path := filepath.Join(t.TempDir(), "keeper")
	ctx, cancel := context.WithCancel(t.Context())
	ended := make(chan error)
	go func() { ended <- servicemanager.Keep(ctx, path, patience, func([]*os.File) {}, noLog) }()
	return servicemanager.KeeperVariable + "=" + path, func() {
		cancel()
		if err := <-ended; err != nil {
			t.Error(err)
		}
	}
}

const emptyHanded = "listens true\nerr <nil>\n"

// TestKeeper hands files from one agent to the next.
func TestKeeper(t *testing.T) {
	t.Parallel()
	variable, stop := startKeeper(t, time.Minute)
	defer stop()
	if said := start(t, nil, variable, keepVariable+"=one,two,three,-two"); said != emptyHanded {
		t.Errorf("the first agent printed %q, want %q", said, emptyHanded)
	}

	for _, text := range []string{"text of ", ""} { // the third agent inherits the same pipes, which the second has drained
		want := emptyHanded
		for _, name := range []string{"one", "three"} {
			left := text
			if text != "" {
				left += name
			}
			want += fmt.Sprintf("%q has %q, <nil>, close-on-exec true\n%q again 0\n", name, left, name)
		}
		if said := start(t, nil, variable); said != want {
			t.Errorf("the next agent says %s, want %s", said, want)
		}
	}
}

// The keeper closes its files if no agent connects before the timeout.
func TestKeeperGivesUp(t *testing.T) {
	t.Parallel()
	variable, stop := startKeeper(t, time.Millisecond)
	defer stop()
	start(t, nil, variable, keepVariable+"=one")
	wait.Until(t, "the keeper to close the file", func() bool { return start(t, nil, variable) == emptyHanded })
}
