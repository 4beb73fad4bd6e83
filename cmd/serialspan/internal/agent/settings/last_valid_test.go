package settings_test

import (
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/serialspan/serialspan/bridge/profile"
	"github.com/serialspan/serialspan/cmd/serialspan/internal/agent/settings"
	"github.com/serialspan/serialspan/configs"
	"github.com/serialspan/serialspan/mesh/problem"
)

// host has a configuration file, a profile and a state directory in a place that only the file names.
type host struct {
	t         *testing.T
	dir, file string
	head      string // the part of the file that the tests keep
}

const (
	ownProfile = "profiles: [{name: gate, title: Gate, kind: serial, match: [{vid: \"1234\", pid: \"0001\"}], sources: [test]}]\n"
	typo       = "\nlgo: {}\n"
)

func newHost(t *testing.T) *host {
	h := &host{t: t, dir: t.TempDir()}
	h.file = filepath.Join(h.dir, configs.FileName)
	h.head = "node: {state_dir: var}\ncluster: {secret_file: " + defaultWithSecret(t).Cluster.SecretFile + "}\n"
	h.write("var/identity", "")
	h.write("profiles/gate.yaml", ownProfile)
	h.configure("lock", "")
	return h
}

func (h *host) write(name, text string) {
	h.t.Helper()
	path := filepath.Join(h.dir, name)
	if err := os.MkdirAll(filepath.Dir(path), 0o700); err != nil {
		h.t.Fatal(err)
	}
	if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
		h.t.Fatal(err)
	}
}

func (h *host) configure(device, tail string) {
	h.write(configs.FileName, h.head+"devices: {profiles_dir: profiles, rules: [{match: {serial: A1}, name: "+device+"}]}"+tail)
}

// start takes the steps of the agent's command. It returns nil if the agent would not start.
func (h *host) start() *settings.Settings {
	h.t.Helper()
	load := func() (configs.Config, error) { return configs.Load(h.file) }
	config, err := load()
	if err == nil {
		err = settings.CheckStart(config)
	}

	var lastValid *settings.LastValid
	if err != nil {
		lastValid = settings.FindLastValid(h.file, err)
		if lastValid == nil || lastValid.FollowsCleanStop() {
			return nil
		}
		config = lastValid.Config
	}

	s, err := settings.New(settings.Config{
		Start: config, LastValid: lastValid, Reload: load, Logger: slog.New(slog.DiscardHandler),
		OnConfig: func(*configs.Config) {}, OnPolicy: func(profile.Policy) {},
	})
	if err != nil {
		h.t.Fatal(err)
	}
	s.OpenState(config.Node.StateDir, false)
	h.t.Cleanup(s.AwaitLastValid)
	return s
}

// want checks the name in the rule in use, and a part of the problems. "" stands for no problem.
func (h *host) want(s *settings.Settings, device, inProblems string) {
	h.t.Helper()
	if s == nil {
		h.t.Fatalf("the agent does not start, want it to publish %s", device)
	}
	hasProfile := slices.ContainsFunc(s.Policy().Profiles, func(p profile.Profile) bool { return p.Name == "gate" })
	if got := s.Policy().Rules[0].Name; got != device || !hasProfile {
		h.t.Errorf("the rule names %q, and the host's own profile is in use: %v; want %q and true", got, hasProfile, device)
	}
	got := strings.Join(problem.Texts(s.Problems()), "\n")
	if !strings.Contains(got, inProblems) || (got == "") != (inProblems == "") {
		h.t.Errorf("the problems are %q, want %q", got, inProblems)
	}
}

func (h *host) wantNoStart(when string) {
	h.t.Helper()
	if h.start() != nil {
		h.t.Errorf("the agent starts %s, want an error", when)
	}
}

func TestLastValidConfigurationOutlastsAPowerCut(t *testing.T) {
	for title, mistake := range map[string]func(*host){
		"an unknown key":     func(h *host) { h.configure("other", typo) },
		"invalid YAML":       func(h *host) { h.configure("other", "\n\t]") },
		"an unknown profile": func(h *host) { h.configure("other, profile: gaet", "") },
		"an invalid profile": func(h *host) { h.write("profiles/gate.yaml", ownProfile+typo) },
	} {
		t.Run(title, func(t *testing.T) {
			h := newHost(t)
			s := h.start()
			h.configure("door", "")
			s.Reload()
			mistake(h)
			s.Reload()
			h.want(s, "door", "also after a reboot")

			h.want(h.start(), "door", "also after a reboot")
			s = h.start()
			h.want(s, "door", "also after a reboot")

			h.write("profiles/gate.yaml", ownProfile)
			h.configure("hatch", "")
			s.Reload()
			h.want(s, "hatch", "")
		})
	}
}

func TestEachRestartWithAnInvalidFileFailsOnce(t *testing.T) {
	h := newHost(t)
	h.start().NoteCleanStop()
	h.configure("door", typo) // while the agent is off
	for range 2 {
		h.wantNoStart("after a clean stop")
		s := h.start()
		h.want(s, "lock", "lgo")
		s.NoteCleanStop()
	}

	h.configure("door", "")
	h.want(h.start(), "door", "")
	h.configure("hatch", typo)
	h.want(h.start(), "door", "lgo") // the earlier stop no longer counts
}

func TestLastValidConfigurationIsNotUsed(t *testing.T) {
	const stored = "var/last-valid-config.json"
	for title, scene := range map[string]func(*host){
		"at a first start":    func(h *host) {},
		"with a damaged copy": func(h *host) { h.start(); h.write(stored, `{"version": 1, "pa`) },
		"for a different file": func(h *host) {
			h.start()
			h.file = filepath.Join(h.dir, "other.yaml")
			h.write("other.yaml", h.head+typo)
		},
		"after the state has moved": func(h *host) {
			s, head := h.start(), h.head
			h.head = strings.Replace(head, "var", "elsewhere", 1)
			h.configure("lock", "")
			s.Reload()
			s.AwaitLastValid()
			h.head = head
		},
	} {
		t.Run(title, func(t *testing.T) {
			h := newHost(t)
			scene(h)
			h.configure("door", typo)
			h.wantNoStart(title)
		})
	}

	h := newHost(t)
	h.start()
	if err := os.Remove(h.file); err != nil {
		t.Fatal(err)
	}
	h.wantNoStart("without a file")
}

func TestStatusSaysIfTheCopyCannotBeFound(t *testing.T) {
	h := newHost(t)
	s := h.start()
	h.head = strings.Replace(h.head, "state_dir", "stat_dir", 1)
	h.configure("door", "")
	s.Reload()
	h.want(s, "lock", "the agent cannot start again")
	h.wantNoStart("without knowing its state directory")
}

func TestCopyIsPrivateAndWrittenOnlyAfterAChange(t *testing.T) {
	h := newHost(t)
	path := filepath.Join(h.dir, "var", "last-valid-config.json")
	h.start()
	first, err := os.Stat(path)
	if err != nil || first.Mode() != 0o600 {
		t.Fatalf("the copy is %v with the error %v, want mode 0600", first, err)
	}

	h.start().Reload()
	if second, err := os.Stat(path); err != nil || !os.SameFile(first, second) || !first.ModTime().Equal(second.ModTime()) {
		t.Errorf("the copy was replaced without a change; the error is %v", err)
	}
}

func FuzzLastValid(f *testing.F) {
	f.Add(`{"version": 1, "path": "FILE", "text": "bm9kZToge3N0YXRlX2RpcjogdmFyfQ==", "profiles": [{"path": "a", "text": "e30="}]}`)
	f.Fuzz(func(t *testing.T, content string) {
		h := newHost(t)
		h.write("var/last-valid-config.json", strings.ReplaceAll(content, "FILE", h.file))
		if found := settings.FindLastValid(h.file, os.ErrInvalid); found != nil && found.Config.File != h.file {
			t.Errorf("the configuration is from %q, want %q", found.Config.File, h.file)
		}
	})
}
