package tests

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"slices"
	"strconv"
	"testing"
	"time"

	"github.com/rogpeppe/go-internal/testscript"

	"github.com/serialspan/serialspan/bridge/publish"
	"github.com/serialspan/serialspan/tests/internal/lab"
	"github.com/serialspan/serialspan/tests/wait"
)

// TestScripts runs scripts/*.txtar against the real binary. It adds these commands to testscript:
//
//	exits N command…      the exit code is N
//	eventually command…   the command is retried until it succeeds, for up to wait.Limit
//	mode OCTAL file       permission bits
//
// It also adds three conditions: [mounts] if a mount namespace can be created, [hostpids] in the initial PID
// namespace, and [dialout] if the user may assign files to the serial port group.
func TestScripts(t *testing.T) {
	// testscript ends background commands with SIGINT, which test2json ignores. Children inherit
	// an ignored signal, but not a handler.
	if signal.Ignored(os.Interrupt) {
		signal.Notify(make(chan os.Signal, 1), os.Interrupt)
	}

	program := lab.Program(t)
	testscript.Run(t, testscript.Params{
		Dir:                "scripts",
		RequireUniqueNames: true,
		Setup: func(env *testscript.Env) error {
			env.Setenv("PATH", filepath.Dir(program)+string(os.PathListSeparator)+env.Getenv("PATH"))
			home := filepath.Join(env.WorkDir, "home")
			env.Setenv("HOME", home)
			env.Setenv("XDG_RUNTIME_DIR", filepath.Join(home, "run"))
			env.Setenv("SERIALSPAN_DEVICES_PUBLISH", "listed") // never publish the test machine's real devices
			return os.Mkdir(home, 0o700)
		},
		Condition: func(condition string) (bool, error) {
			switch condition {
			case "mounts":
				return exec.Command("unshare", "--mount", "true").Run() == nil, nil
			case "hostpids":
				namespace, err := os.Readlink("/proc/self/ns/pid")
				return namespace == "pid:[4026531836]", err
			case "dialout":
				_, group := publish.SerialGroup()
				mine, err := os.Getgroups()
				return os.Geteuid() == 0 || slices.Contains(mine, group), err
			}
			return false, fmt.Errorf("unknown condition %q", condition)
		},
		Cmds: map[string]func(*testscript.TestScript, bool, []string){
			"exits":      exits,
			"eventually": eventually,
			"mode":       mode,
		},
	})
}

func exits(ts *testscript.TestScript, neg bool, args []string) {
	if neg || len(args) < 2 {
		ts.Fatalf("usage: exits N command…")
	}
	want, err := strconv.Atoi(args[0])
	ts.Check(err)
	got := 0
	if err := ts.Exec(args[1], args[2:]...); err != nil {
		exit, ok := errors.AsType[*exec.ExitError](err)
		if !ok {
			ts.Fatalf("run %s: %v", args[1], err)
		}
		got = exit.ExitCode()
	}
	if got != want {
		ts.Fatalf("exit code %d, want %d", got, want)
	}
}

func eventually(ts *testscript.TestScript, neg bool, args []string) {
	if neg || len(args) == 0 {
		ts.Fatalf("usage: eventually command…")
	}
	wait.For(scriptTest{script: ts}, fmt.Sprint(args), wait.Every(100*time.Millisecond, func() error { return ts.Exec(args[0], args[1:]...) }))
}

// scriptTest lets package wait fail a script. It has only the methods that the package calls.
type scriptTest struct {
	testing.TB
	script *testscript.TestScript
}

func (scriptTest) Helper() {}

func (s scriptTest) Fatalf(format string, args ...any) { s.script.Fatalf(format, args...) }

func mode(ts *testscript.TestScript, neg bool, args []string) {
	if neg || len(args) != 2 {
		ts.Fatalf("usage: mode OCTAL file")
	}
	want, err := strconv.ParseUint(args[0], 8, 32)
	ts.Check(err)
	info, err := os.Stat(ts.MkAbs(args[1]))
	ts.Check(err)
	if info.Mode().Perm() != os.FileMode(want) {
		ts.Fatalf("%s has mode %o, want %o", args[1], info.Mode().Perm(), want)
	}
}
