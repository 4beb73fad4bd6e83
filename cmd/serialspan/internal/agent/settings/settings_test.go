package settings_test

import (
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/serialspan/serialspan/cmd/serialspan/internal/agent/settings"
	"github.com/serialspan/serialspan/configs"
	"github.com/serialspan/serialspan/mesh/identity"
	"github.com/serialspan/serialspan/mesh/problem"
	"github.com/serialspan/serialspan/tests/wait"
)

// defaultWithSecret returns a configuration with which an agent could start.
func defaultWithSecret(t *testing.T) configs.Config {
	config := configs.Default()
	config.Cluster.SecretFile = filepath.Join(t.TempDir(), configs.SecretFileName)
	secret, err := identity.NewSecret()
	if err == nil {
		err = identity.WriteSecretFile(config.Cluster.SecretFile, secret)
	}
	if err != nil {
		t.Fatal(err)
	}
	return config
}

// A named pipe in the profiles directory must not be opened. The open would block while Reload holds a lock that
// every status request needs.
func TestNamedPipeIsNoProfile(t *testing.T) {
	config := defaultWithSecret(t)
	config.Devices.ProfilesDir = t.TempDir()
	s, err := settings.New(settings.Config{
		Start: config, Reload: func() (configs.Config, error) { return config, nil }, Logger: slog.New(slog.DiscardHandler),
		OnConfig: func(*configs.Config) {},
	})
	if err != nil {
		t.Fatal(err)
	}

	pipe := filepath.Join(config.Devices.ProfilesDir, "pipe.yaml")
	if err := unix.Mkfifo(pipe, 0o600); err != nil {
		t.Fatal(err)
	}
	done := make(chan struct{})
	go func() { s.FollowProfiles(); close(done) }()
	wait.Receive(t, "the reload to end", done)
	if all := problem.Texts(s.Problems()); len(all) != 1 || !strings.HasPrefix(all[0], pipe+": it is a named pipe") {
		t.Errorf("the problems are %q, want one about the named pipe", all)
	}

	if err := os.Remove(pipe); err != nil {
		t.Fatal(err)
	}
	if s.FollowProfiles(); len(s.Problems()) > 0 {
		t.Errorf("the problems after removing the pipe are %q, want none", s.Problems())
	}
}

// A problem's object, cause and advice stay separate even if the advice contains "; " and the file name contains
// ": ".
func TestStatusKeepsCauseAndAdviceApart(t *testing.T) {
	file := filepath.Join(t.TempDir(), "a: b.yaml")
	if err := os.WriteFile(file, []byte("attachments: [{device: a, unix: /a, from: 10.0.0.1}]"), 0o600); err != nil {
		t.Fatal(err)
	}
	s, err := settings.New(settings.Config{
		Start: defaultWithSecret(t), Reload: func() (configs.Config, error) { return configs.Load(file) }, Logger: slog.New(slog.DiscardHandler),
	})
	if err != nil {
		t.Fatal(err)
	}

	s.Reload()
	all := s.Problems()
	if len(all) != 1 {
		t.Fatalf("the problems are %#v, want one", all)
	}
	if want := file + ":1: attachments[0].from"; all[0].Object != want {
		t.Errorf("the object is %q, want %q", all[0].Object, want)
	}
	if want := "requires a network port"; all[0].Cause != want {
		t.Errorf("the cause is %q, want %q", all[0].Cause, want)
	}
	if want := "remove it; "; !strings.HasPrefix(all[0].Next, want) {
		t.Errorf("the advice is %q, want the prefix %q", all[0].Next, want)
	}
}
