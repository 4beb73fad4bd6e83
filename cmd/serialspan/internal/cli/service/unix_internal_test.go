//go:build unix

package service

import (
	"context"
	"encoding/xml"
	"errors"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/serialspan/serialspan/bridge/client"
)

// mac simulates a Mac in a temporary directory. Its fake launchd still lists a job for two polls after it was
// unloaded.
type mac struct {
	host
	options Options
	loaded  bool
	leaving int // counts down the polls until an unloaded job disappears
	starts  int
}

func newMac(t *testing.T) *mac {
	m := &mac{host: host{root: t.TempDir(), rootUID: os.Geteuid()}, options: Options{Program: filepath.Join(t.TempDir(), "program"), Out: io.Discard}}
	must(t, os.Chmod(m.root, 0o755))
	must(t, m.writeFile(configFile, nil, 0o644))
	must(t, os.WriteFile(m.options.Program, []byte("first"), 0o777))

	m.run = func(_ context.Context, command ...string) error {
		switch strings.Join(command[1:], " ") {
		case "print " + daemonTarget:
			if m.leaving = max(0, m.leaving-1); !m.loaded && m.leaving == 0 {
				return errors.New("no such service")
			}
		case "bootout " + daemonTarget:
			m.loaded, m.leaving = false, 3
		case "bootstrap system " + daemonFile:
			if m.loaded || m.leaving > 0 || !m.has(daemonFile) {
				return errors.New("input/output error")
			}
			m.loaded = true
			m.starts++
		case "enable " + daemonTarget:
		default:
			t.Errorf("unknown command %q", command)
		}
		return nil
	}
	return m
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func TestDaemonIsInstalledUpgradedAndRemoved(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := newMac(t)
		for i, version := range []string{"first", "second"} {
			must(t, os.WriteFile(m.options.Program, []byte(version), 0o777))
			must(t, m.installDaemon(t.Context(), m.options))
			program, err := os.ReadFile(m.root + daemonProgram)
			must(t, err)
			info, err := os.Stat(m.root + daemonProgram)
			must(t, err)
			if string(program) != version || info.Mode() != 0o755 {
				t.Errorf("the installed program is %q with mode %v, want %q and 0755", program, info.Mode(), version)
			}
			if !m.loaded || m.starts != i+1 {
				t.Errorf("%s: loaded=%v after %d starts, want true and %d", version, m.loaded, m.starts, i+1)
			}
		}

		var job struct {
			Arguments []string `xml:"dict>array>string"`
		}
		text, err := os.ReadFile(m.root + daemonFile)
		must(t, errors.Join(err, xml.Unmarshal(text, &job)))
		if want := []string{daemonProgram, "agent", "--config", configFile}; !slices.Equal(job.Arguments, want) {
			t.Errorf("launchd runs %q, want %q", job.Arguments, want)
		}

		must(t, m.removeDaemon(t.Context(), m.options))
		if m.loaded {
			t.Error("the job is still loaded after the removal")
		}
		if m.has(daemonFile) || m.has(daemonProgram) {
			t.Error("the job's files still exist after the removal")
		}
		if !m.has(configFile) {
			t.Error("the removal deleted the configuration")
		}
		if err := m.removeDaemon(t.Context(), m.options); !errors.Is(err, client.NotFound) {
			t.Errorf("second removal: got %v, want NotFound", err)
		}
	})
}

func TestDaemonThatDoesNotStop(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := newMac(t)
		must(t, m.installDaemon(t.Context(), m.options))
		m.run = func(context.Context, ...string) error { return nil }
		if err := m.removeDaemon(t.Context(), m.options); err == nil || !m.has(daemonFile) {
			t.Errorf("the removal gives %v; want an error, and the files kept", err)
		}
	})
}

func TestDaemonIsRefused(t *testing.T) {
	for name, spoil := range map[string]func(*mac) error{
		"no configuration":       func(m *mac) error { return m.remove(configFile) },
		"another user's folders": func(m *mac) error { m.rootUID++; return nil },
		"a group may write": func(m *mac) error {
			return errors.Join(os.Mkdir(m.root+"/Library", 0o755), os.Chmod(m.root+"/Library", 0o775))
		},
		"a link into a folder that all may write": func(m *mac) error {
			return errors.Join(os.MkdirAll(m.root+"/open/inner", 0o755), os.Chmod(m.root+"/open", 0o777), os.Symlink("open/inner", m.root+"/Library"))
		},
	} {
		m := newMac(t)
		must(t, spoil(m))
		if err := m.installDaemon(t.Context(), m.options); err == nil || m.loaded || m.has(daemonProgram) {
			t.Errorf("%s: got error %v, loaded=%v, installed=%v; want an error and no changes", name, err, m.loaded, m.has(daemonProgram))
		}
	}
}

func TestOtherUnitsStay(t *testing.T) {
	const booted = "/run/systemd/system/unit"
	for name, row := range map[string]struct {
		files []string
		want  client.Code
		next  string // expected advice from uninstall
	}{
		"no systemd":          {nil, client.Unsupported, "stop it"},
		"OpenRC":              {[]string{"/etc/init.d/serialspan"}, client.Unsupported, "apk del"},
		"the package":         {[]string{booted, "/usr/lib/systemd/system/serialspan.service"}, client.Exists, "apt purge"},
		"a unit of one's own": {[]string{booted, unitFile}, client.Exists, "systemctl disable"},
	} {
		m := newMac(t) // fails the test if any systemd command is run
		for _, path := range row.files {
			must(t, m.writeFile(path, []byte("[Unit]\n"), 0o644))
		}

		if err := m.installUnit(t.Context(), m.options); !errors.Is(err, row.want) || m.has(unitProgram) {
			t.Errorf("%s: install gives %v, want %v and no copy", name, err, row.want)
		}
		if err := m.removeUnit(t.Context(), m.options); !errors.Is(err, client.NotFound) || !strings.Contains(err.Error(), row.next) {
			t.Errorf("%s: uninstall returned %v, want NotFound with %q", name, err, row.next)
		}
	}
}

func TestUnitIsThatOfThePackages(t *testing.T) {
	packaged, err := os.ReadFile("../../../../../deploy/systemd/serialspan.service")
	if err != nil || string(packaged) != packagedUnit {
		t.Errorf("copy deploy/systemd/serialspan.service into this package: it differs (%v)", err)
	}
}
