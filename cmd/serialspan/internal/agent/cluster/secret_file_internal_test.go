package cluster

import (
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/serialspan/serialspan/mesh/identity"
)

func TestSecretAdviceNamesOnlyAWrittenCopy(t *testing.T) {
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}

	secret, err := identity.NewSecret()
	must(err)
	config, state := filepath.Join(t.TempDir(), "config"), filepath.Join(t.TempDir(), "state")
	must(os.WriteFile(config, nil, 0o600)) // a file in place of the directory makes writes fail, even for root
	must(os.WriteFile(state, nil, 0o600))

	s := newSecretFile(filepath.Join(config, "secret"), state, slog.New(slog.DiscardHandler))
	s.Keep(secret)
	if p := s.unsaved.Load(); !strings.Contains(p.Next, "from another member") || strings.Contains(p.Cause, "\n") {
		t.Errorf("without a copy, the problem is %+v; want a one-line cause and advice to get the secret from another member", p)
	}

	must(os.Remove(state))
	must(os.Mkdir(state, 0o700))
	s.Retry()
	if p := s.unsaved.Load(); !strings.Contains(p.Next, s.copyPath()) {
		t.Errorf("with a copy, the problem is %+v; want advice that names the copy", p)
	}
}
