package programs

import (
	"bufio"
	"context"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/tests/internal/lab"
	"github.com/serialspan/serialspan/tests/internal/observe"
	"github.com/serialspan/serialspan/tests/internal/programtest"
	"github.com/serialspan/serialspan/tests/wait"
)

func TestProgramsUnderRun(t *testing.T) {
	t.Parallel()
	secret := lab.NewSecret(t)
	owner := programtest.StartOwner(t, secret)
	consumer := startProgramConsumer(t, owner, secret)
	programtest.RunCases(t, owner, programtest.WayRun, func(t *testing.T, device string) programtest.Runner {
		wait.Within(t, "the device to be available", programtest.Timeout, observe.CheckDeviceState(t, consumer.Client(), device, client.DeviceAvailable))
		return func(args ...string) (string, error) {
			return programtest.RunHere(t, append([]string{consumer.Program, "--socket", consumer.Socket(), "run", device, "--"}, args...))
		}
	})
}

// runner starts "serialspan run" with an agent whose devices a and b echo.
type runner struct{ *lab.Agent }

// running is a started "serialspan run".
type running struct {
	*exec.Cmd
	t   *testing.T
	in  io.Writer
	out *bufio.Reader // standard output and standard error
}

func (r runner) command(t *testing.T, args ...string) *exec.Cmd {
	ctx, cancel := context.WithTimeout(t.Context(), programtest.Timeout)
	t.Cleanup(cancel)
	cmd := exec.CommandContext(ctx, r.Program, append([]string{"run"}, args...)...)
	cmd.Dir, cmd.Env = r.Dir, append(os.Environ(), "SERIALSPAN_CONTROL_SOCKET="+r.Socket())
	return cmd
}

func startRunning(t *testing.T, cmd *exec.Cmd) running {
	t.Helper()
	in, _ := cmd.StdinPipe()
	out, _ := cmd.StdoutPipe()
	cmd.Stderr = cmd.Stdout
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	return running{cmd, t, in, boundedReader(out)}
}

// boundedReader returns a reader for a command's pipe that times out after programtest.Timeout.
func boundedReader(pipe io.Reader) *bufio.Reader {
	_ = pipe.(*os.File).SetReadDeadline(time.Now().Add(programtest.Timeout))
	return bufio.NewReader(pipe)
}

// line returns the next line of the output.
func (r running) line() string {
	r.t.Helper()
	text, err := r.out.ReadString('\n')
	if err != nil {
		r.t.Fatalf("the output ends with %q: %v", text, err)
	}
	return strings.TrimSpace(text)
}

func (r running) expect(want string) {
	r.t.Helper()
	if got := r.line(); got != want {
		r.t.Fatalf("the program prints %q, want %q", got, want)
	}
}

func (r running) signal(s unix.Signal) {
	if err := r.Process.Signal(s); err != nil {
		r.t.Fatal(err)
	}
}

func (r running) end(want string) {
	r.t.Helper()
	if _ = r.Wait(); r.ProcessState.String() != want {
		r.t.Fatalf("run ends with %q, want %q", r.ProcessState, want)
	}
}

func TestRunStandsInForItsProgram(t *testing.T) {
	t.Parallel()
	lab.NeedTools(t, "sh", "head", "grep", "stat", "stty", "setsid", "nohup", lab.SystemPython)
	echo := func(e lab.UARTEvent) []byte { return []byte(e.Bytes) }
	a, b := lab.NewUART(t, 0, echo), lab.NewUART(t, 0, echo)
	r := runner{lab.StartAgentWithUARTs(t, "desk", lab.NewSecret(t), lab.Settings{
		"mesh": lab.Settings{"listen": "127.0.0.1:0"},
		"devices": lab.Settings{"rules": []lab.Settings{
			{"match": lab.Settings{"path": a.Path}, "name": "a"},
			{"match": lab.Settings{"path": b.Path}, "name": "b", "dtr": "on"},
		}},
	}, []*lab.UART{a, b})}
	wait.Within(t, "the device to be available", programtest.Timeout, r.CheckDevice("a"))
	wait.Within(t, "the device to be available", programtest.Timeout, r.CheckDevice("b"))

	t.Run("results", r.results)
	t.Run("signals", r.signals)
	t.Run("terminal", r.terminal)
	t.Run("daemon", r.daemon)

	t.Run("root gives the port to the serial group", func(t *testing.T) {
		const open = `import grp, os, serial, sys
os.setgroups([grp.getgrnam("dialout").gr_gid]); os.setgid(65534); os.setuid(65534)
port = serial.Serial(sys.argv[1]); port.write(b"x"); print(port.read().decode(), oct(os.stat(sys.argv[1]).st_mode), os.path.dirname(sys.argv[1]))`
		if os.Geteuid() != 0 {
			t.Skip("only root changes its user")
		}
		out, err := r.command(t, "a", "--", lab.SystemPython, "-c", open, "{}").CombinedOutput()
		dir, ok := strings.CutPrefix(strings.TrimSpace(string(out)), "x 0o20660 ")
		if _, left := os.Stat(dir); err != nil || !ok || left == nil {
			t.Errorf("run = %q, %v; want an echo, mode 0660, and the link's directory to be removed (stat: %v)", out, err, left)
		}
	})

	t.Run("/dev/tty of a login", func(t *testing.T) {
		login := r.command(t, "a", "--", "setsid", "-w", "sh", "-c", "exec 3<>{}; stty 1200 cs7 parenb </dev/tty; echo x >&3")
		if out, err := login.CombinedOutput(); err != nil {
			t.Fatalf("run stty on /dev/tty: %v: %s", err, out)
		}
		if !slices.ContainsFunc(a.History(), func(e lab.UARTEvent) bool { return e.Line.String() == "1200e71" }) {
			t.Errorf("the UART saw %+v, want a change to 1200e71", a.History())
		}
	})

	t.Run("fixed lines", func(t *testing.T) {
		if out, err := r.command(t, "b", "--", "sh", "-c", ": <{}; : <{}").CombinedOutput(); err != nil {
			t.Fatalf("open the port twice under run: %v: %s", err, out)
		}
		var changes []string
		for _, e := range b.History() {
			if e.Changed != 0 {
				changes = append(changes, e.Modem.String())
			}
		}
		if got := strings.Join(changes, " "); !strings.HasSuffix(got, "dtr+rts dtr dtr+rts dtr") || slices.Contains(changes, "none") {
			t.Errorf("modem outputs = %q, want RTS to toggle twice while DTR stays on", got)
		}
	})
}

func (r runner) results(t *testing.T) {
	link, never := filepath.Join(r.Dir, "tty"), []string{"--", "sh", "-c", "echo started"}
	foreign := filepath.Join(r.Dir, "foreign")
	if err := os.WriteFile(foreign, []byte("\x7fELF\x02\x02\x01\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x02\x00\x16"), 0o755); err != nil {
		t.Fatal(err)
	}

	// forbid runs its arguments under a policy that makes one system call fail.
	forbid := func(call uintptr) []string {
		return []string{lab.SystemPython, "-c", `import ctypes as c, os, struct, sys
code = c.create_string_buffer(b"".join(struct.pack("HBBI", *x) for x in [(32, 0, 0, 0), (21, 0, 1, int(sys.argv[1])), (6, 0, 0, 0x50001), (6, 0, 0, 0x7FFF0000)]))
libc = c.CDLL(None)
assert libc.prctl(38, 1, 0, 0, 0) == libc.prctl(22, 2, struct.pack("HP", 4, c.addressof(code)), 0, 0) == 0
os.execv(sys.argv[2], sys.argv[2:])`, strconv.Itoa(int(call))}
	}

	for _, row := range []struct {
		under, args []string
		code        int
		prints      string
	}{
		{nil, []string{"a", "--link", "tty", "--", "sh", "-c", `echo $0 $SERIALSPAN_PORT; test -c tty; exit $((7 + $?))`, "port={}"}, 7, "port=" + link + " " + link},
		{nil, []string{"a", "b@desk", "--link", "b=tty", "--", "sh", "-c", `exec 3<>{a} 4<>{b}; echo x >&3; echo y >&4; echo $(head -n1 <&3) $(head -n1 <&4) {b@desk}`}, 0, "x y " + link},
		{nil, []string{"a", "b", "--", "cat", "{}"}, 2, "write {a} or {b}"},
		{nil, []string{"a", "cat"}, 2, "run NAME -- PROGRAM"},
		{nil, append([]string{"c", "--link", "tty"}, never...), 3, `open "c"`},
		{nil, append([]string{"a", "--link", "serialspan.yaml"}, never...), 1, "the path is taken"},
		{nil, []string{"a", "--", "no-such-program"}, 127, "not found"},
		{nil, []string{"a", "--", "./serialspan.yaml"}, 126, "permission denied"},
		{nil, []string{"a", "--", foreign}, 126, "different architecture"},
		{nil, append([]string{"a", "--", r.Program, "run", "b"}, never...), 1, `list all devices in one "serialspan run"`},
		{nil, append([]string{"a", "--link", "tty", "--", r.Program, "run", "b", "--link", "tty"}, never...), 1, "a terminal that is in use"},
		{forbid(unix.SYS_SECCOMP), append([]string{"a"}, never...), 1, "a policy forbids seccomp filters"},
		{forbid(unix.SYS_PROCESS_VM_WRITEV), append([]string{"a"}, never...), 1, "access to the program's memory"},
		{[]string{"/usr/bin/nohup"}, []string{"a", "--", "sh", "-c", "kill -HUP $$; echo alive"}, 0, "alive"},
		// Reset the signal dispositions: if the tests run as a background job, the shell has set SIGINT to be
		// ignored.
		{[]string{"/usr/bin/env", "--default-signal", "/bin/sh", "-c", `trap "" TTOU; SYSTEMD_EXEC_PID=$$ exec "$@"`, "sh"}, []string{"a", "--", "sh", "-c", "kill -PIPE $$; grep SigIgn /proc/$$/status"}, 0, "0201000"},
		{nil, []string{"a", "--", "echo", "-I{{}}", "{{a}}"}, 0, "-I{} {a}"},
		{nil, []string{"a", "--mode", "604", "--group", strconv.Itoa(os.Getgid()), "--", "stat", "-Lc", "%a %g", "{}"}, 0, "604 " + strconv.Itoa(os.Getgid())},
		{nil, append([]string{"a", "--group", "no-such-group"}, never...), 2, `no group "no-such-group"`},
	} {
		cmd := r.command(t, row.args...)
		cmd.Args = slices.Concat(row.under, cmd.Args)
		cmd.Path = cmd.Args[0]
		out, _ := cmd.CombinedOutput()
		if cmd.ProcessState.ExitCode() != row.code || !strings.Contains(string(out), row.prints) || strings.Contains(string(out), "started") {
			t.Errorf("run %q: %v: %s\nwant exit status %d and %q", row.args, cmd.ProcessState, out, row.code, row.prints)
		}
		if _, err := os.Lstat(link); err == nil {
			t.Fatalf("run %q has left its link", row.args)
		}
	}
}

func (r runner) signals(t *testing.T) {
	p := startRunning(t, r.command(t, "a", "--", lab.SystemPython, "-uc", `import ctypes, os, signal, sys, termios
fd, libc = os.open(sys.argv[1], os.O_RDWR), ctypes.CDLL(None, use_errno=True)
signal.signal(signal.SIGALRM, lambda *_: None)
signal.setitimer(signal.ITIMER_REAL, .05, .05)
libc.ioctl(fd, termios.TIOCMIWAIT, termios.TIOCM_CTS)
signal.setitimer(signal.ITIMER_REAL, 0)
signal.pthread_sigmask(signal.SIG_BLOCK, [signal.SIGUSR1])
print(os.strerror(ctypes.get_errno()))
print(signal.sigwait([signal.SIGUSR1]).name)
libc.ioctl(fd, termios.TIOCMIWAIT, termios.TIOCM_CTS)`, "{}"))
	p.expect("Interrupted system call")
	p.signal(unix.SIGUSR1)
	p.expect("SIGUSR1")
	p.signal(unix.SIGTERM)
	p.end("signal: terminated")

	p = startRunning(t, r.command(t, "a", "--", "sh", "-c", "echo ready; read x; echo survived"))
	p.expect("ready")
	p.signal(unix.SIGKILL)
	if rest, _ := io.ReadAll(p.out); len(rest) > 0 { // returns when the program exits
		t.Errorf("the program printed %q after run was killed, want nothing", rest)
	}
	p.end("signal: killed")
	wait.Within(t, "the device to be available", programtest.Timeout, observe.CheckDeviceState(t, r.Client(), "a", client.DeviceAvailable))
}

// terminal starts run as a foreground job, like a shell with job control. The program prints the source of each
// signal it receives.
func (r runner) terminal(t *testing.T) {
	cmd := r.command(t, "a", "--", lab.SystemPython, "-uc", `import os, signal, termios
wanted = [signal.SIGINT, signal.SIGTSTP, signal.SIGUSR1]
signal.pthread_sigmask(signal.SIG_BLOCK, wanted)
print(os.getppid())
while True:
    s = signal.sigwaitinfo(wanted)
    termios.tcgetattr(0)
    print(signal.Signals(s.si_signo).name, "from run" if s.si_pid else "from the terminal")
    if s.si_signo == signal.SIGTSTP:
        os.kill(os.getpid(), signal.SIGSTOP)
        print("continued")
        exit(5)`)

	cmd.Args = append([]string{lab.SystemPython, "-uc", `import os, signal, sys
signal.signal(signal.SIGTTOU, signal.SIG_IGN)
job = os.fork()
if job == 0:
    os.setpgid(0, 0)
    os.tcsetpgrp(0, os.getpid())
    os.execv(sys.argv[1], sys.argv[1:])
print("stopped" if os.WIFSTOPPED(os.waitpid(job, os.WUNTRACED)[1]) else "ended")
os.killpg(job, signal.SIGCONT)
sys.exit(os.WEXITSTATUS(os.waitpid(job, 0)[1]))`}, cmd.Args...)

	tty := lab.NewTTY(t)
	slave, err := os.OpenFile(tty.Path, os.O_RDWR|unix.O_NOCTTY, 0)
	if err != nil {
		t.Fatal(err)
	}
	defer slave.Close()
	modes, err := unix.IoctlGetTermios(int(slave.Fd()), unix.TCGETS)
	if err == nil {
		modes.Lflag |= unix.ISIG
		err = unix.IoctlSetTermios(int(slave.Fd()), unix.TCSETS, modes)
	}

	out, _ := cmd.StdoutPipe()
	cmd.Path = lab.SystemPython
	cmd.Stdin = slave
	cmd.Stderr = cmd.Stdout
	cmd.SysProcAttr = &syscall.SysProcAttr{Setsid: true, Setctty: true}
	if err == nil {
		err = cmd.Start()
	}
	if err != nil {
		t.Fatal(err)
	}

	p := running{cmd, t, tty, boundedReader(out)}
	run, err := strconv.Atoi(p.line())
	if err != nil {
		t.Fatal(err)
	}
	defer func() {
		if t.Failed() {
			_ = unix.Kill(run, unix.SIGKILL)
		}
	}()

	_, _ = p.in.Write([]byte("\x03"))
	p.expect("SIGINT from the terminal")
	_ = unix.Kill(run, unix.SIGUSR1) // a duplicate SIGINT would be reported before this signal
	p.expect("SIGUSR1 from run")
	_ = unix.Kill(run, unix.SIGINT)
	p.expect("SIGINT from run")

	_, _ = p.in.Write([]byte("\x1a"))
	p.expect("SIGTSTP from the terminal")
	p.expect("stopped")
	p.expect("continued")
	p.end("exit status 5")
}

func (r runner) daemon(t *testing.T) {
	p := startRunning(t, r.command(t, "a", "--", "setsid", "-f", lab.SystemPython, "-uc", `import os, select, serial, signal, sys
signal.pthread_sigmask(signal.SIG_BLOCK, [signal.SIGTERM])
run = int(input())
while os.getppid() != run:
    select.select([], [], [], .01)
port = serial.Serial(sys.argv[1], parity="E")
port.write(b"x")
print(port.read().decode(), port.cts)
print(signal.sigwait([signal.SIGTERM]).name)`, "{}"))
	_, _ = io.WriteString(p.in, strconv.Itoa(p.Process.Pid)+"\n")
	p.expect("x False")
	p.signal(unix.SIGTERM)
	p.expect("SIGTERM")
	p.end("exit status 0")
}
