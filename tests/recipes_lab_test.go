package tests

import (
	"context"
	"fmt"
	"io"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"go.yaml.in/yaml/v3"

	"github.com/serialspan/serialspan/tests/internal/lab"
	"github.com/serialspan/serialspan/tests/internal/manual"
	"github.com/serialspan/serialspan/tests/wait"
)

// recipe is a section of docs/recipes.md or docs/repairs.md whose commands a test runs.
type recipe struct {
	manual.Page
	t       *testing.T
	steps   []step // the commands not yet run
	network *lab.Network
	secret  string
	// shells maps each host to a function that builds the command for a shell line.
	shells map[string]func(line string) *exec.Cmd
}

// newRecipe reads a section of docs/recipes.md.
func newRecipe(t *testing.T, section string) *recipe {
	return newSection(t, manual.RecipesPage, section, "shed", "server")
}

// newSection parses a section of a manual page. The test fails unless it runs all of the section's commands.
func newSection(t *testing.T, page, section string, hosts ...string) *recipe {
	r := &recipe{
		Page: manual.Parse(page, section), t: t, shells: map[string]func(string) *exec.Cmd{},
		network: lab.NewNetwork(t, hosts...), secret: lab.NewSecret(t),
	}
	for _, b := range r.Blocks {
		for line := range strings.Lines(b.Text) {
			if m := readmePrompt.FindStringSubmatch(strings.TrimSpace(line)); m != nil {
				r.steps = append(r.steps, step{machine: m[1], command: m[2]})
			} else if b.Label == "console" {
				r.steps[len(r.steps)-1].output += line
			}
		}
	}

	t.Cleanup(func() {
		if len(r.steps) > 0 && !t.Failed() {
			t.Errorf("the test did not run the manual's command %q", r.steps[0].command)
		}
	})
	return r
}

// next consumes and returns the section's next command, which must contain word.
func (r *recipe) next(word string) step {
	r.t.Helper()
	if len(r.steps) == 0 || !strings.Contains(r.steps[0].command, word) {
		r.t.Fatalf("the test expects a command with %q, and the page has %q", word, r.steps)
	}
	s := r.steps[0]
	r.steps = r.steps[1:]
	return s
}

// run runs the next command, and checks that it succeeds with the documented output.
func (r *recipe) run(word string) {
	r.t.Helper()
	r.runWith(word, nil)
}

// runWith is like run, but takes stdin and returns the output.
func (r *recipe) runWith(word string, stdin io.Reader) string {
	r.t.Helper()
	s := r.next(word)
	cmd := r.shells[s.machine](s.command)
	cmd.Stdin = stdin
	out, err := cmd.CombinedOutput()
	if err != nil {
		r.t.Fatalf("run %s: %v\n%s", s.command, err, out)
	}
	if err := s.compare(string(out)); err != nil {
		r.t.Error(err)
	}
	r.t.Logf("%s$ %s\n%s", s.machine, s.command, out)
	return string(out)
}

// await repeats the next command until it prints the documented output. The command must have no side effects.
func (r *recipe) await(word string) {
	r.t.Helper()
	s := r.next(word)
	var out []byte
	wait.For(r.t, s.command, wait.Every(500*time.Millisecond, func() error {
		out, _ = r.shells[s.machine](s.command).CombinedOutput() // status fails if something is wrong
		return s.compare(string(out))
	}))
	r.t.Logf("%s$ %s\n%s", s.machine, s.command, out)
}

// file returns the section's block with a label, and decodes its YAML into a value.
func (r *recipe) file(label string, value any) string {
	r.t.Helper()
	i := slices.IndexFunc(r.Blocks, func(b manual.Block) bool { return b.Label == label })
	if i < 0 {
		r.t.Fatalf("the recipe has no block %q", label)
	}
	if err := yaml.Unmarshal([]byte(r.Blocks[i].Text), value); err != nil {
		r.t.Fatal(err)
	}
	return r.Blocks[i].Text
}

// quoted returns the submatches of a pattern in the section's prose.
func (r *recipe) quoted(pattern string) []string {
	r.t.Helper()
	m := regexp.MustCompile(pattern).FindStringSubmatch(r.Prose)
	if m == nil {
		r.t.Fatalf("the recipe's text does not match %q", pattern)
	}
	return m[1:]
}

// varying matches what differs from run to run: colours, NodeIDs, dates, times of day and durations.
var varying = regexp.MustCompile(`\x1b\[[0-9;]*m|\([a-z2-7]{8}\)|(\b[A-Z][a-z]{2} +\d+ |\d{4}-\d\d-\d\d )?\d\d:\d\d:\d\d(\.\d+)?|\b[\d.]+ ?(ms|s|min)\b`)

// compare checks that a command has printed what the page shows. Line breaks and the width of columns
// don't count, and "…" stands for any text.
func (s step) compare(printed string) error {
	plain := func(text string) string { return strings.Join(strings.Fields(varying.ReplaceAllString(text, "")), " ") }
	parts := strings.Split(s.output, "…")
	for i, part := range parts {
		parts[i] = regexp.QuoteMeta(plain(part))
	}
	if !regexp.MustCompile("^" + strings.Join(parts, ".*") + "$").MatchString(plain(printed)) {
		return fmt.Errorf("%s prints\n%s\nand the page shows\n%s", s.command, printed, s.output)
	}
	return nil
}

// recipeHost is a host with a /dev and a /sys of its own, so that the page's paths need no change.
type recipeHost struct {
	*lab.Agent // set by start

	r    *recipe
	host *lab.Host
	home string // working directory for commands, and first entry in PATH
	pid  string // a process that keeps the mount namespace alive

	settings lab.Settings // overrides whole sections of the default configuration
}

// ownDevices runs in the mount namespace that "ip netns exec" makes. Its /dev is not sticky, because a
// shell could then not redirect to a /dev/null that belongs to a different user.
const ownDevices = `mkdir "$0/dev"
mount -t tmpfs -o mode=755 tmpfs "$0/dev"
cd "$0/dev"
cp -a /dev/null /dev/zero /dev/urandom /dev/tty .
mkdir pts
mount --bind /dev/pts pts
ln -s pts/ptmx ptmx
mount --move "$0/dev" /dev
mount -t tmpfs tmpfs /sys
mkdir -p /sys/class/tty
echo mounts are made
exec sleep infinity`

// newHost sets up a host without starting its agent.
func (r *recipe) newHost(name string) *recipeHost {
	r.t.Helper()
	h := &recipeHost{r: r, host: r.network.Host(name), home: r.t.TempDir()}
	keeper := lab.Run(r.t, h.host, "sh", "-ec", ownDevices, h.home)
	awaitPrinted(r.t, "the mounts of "+name, keeper.Output, "mounts are made")
	h.pid = strconv.Itoa(keeper.PID)
	h.install("serialspan", fmt.Sprintf("nsenter --target=%s --mount --net '%s'", h.pid, lab.Program(r.t)))
	r.shells[name] = h.shell
	return h
}

// install adds a wrapper script to the host's PATH that passes its arguments to command.
func (h *recipeHost) install(name, command string) {
	h.r.t.Helper()
	// Write the script from a shell. If this process had it open during a concurrent fork, running it would fail
	// with ETXTBSY.
	h.must(`printf '#!/bin/sh\nexec %s "$@"\n' "$1" >"$0"; chmod +x "$0"`, name, command)
}

// start starts the agent, with the settings that "init" and "join" write.
func (h *recipeHost) start(uarts ...*lab.UART) *recipeHost {
	h.r.t.Helper()
	settings := lab.Settings{
		"devices": lab.Settings{"publish": "known"}, "control": lab.Settings{"link_dirs": []string{"/dev/serialspan"}}, "log": lab.Settings{"level": "info"},
	}
	if h.host.Name != "shed" {
		settings["cluster"] = lab.Settings{"join": []string{h.r.network.Host("shed").Addr.String()}}
	}
	maps.Copy(settings, h.settings)
	options := lab.AgentOptions{Program: filepath.Join(h.home, "serialspan"), Host: h.host, UARTs: uarts}
	h.Agent = lab.StartAgentWith(h.r.t, options, h.host.Name, h.r.secret, settings)
	return h
}

func (h *recipeHost) command(args ...string) *exec.Cmd {
	ctx, cancel := context.WithTimeout(h.r.t.Context(), wait.Limit)
	h.r.t.Cleanup(cancel)
	cmd := exec.CommandContext(ctx, "nsenter", append([]string{"--target=" + h.pid, "--mount", "--net", "--wd=" + h.home}, args...)...)
	cmd.Env = append(os.Environ(), "PATH="+h.home+":"+os.Getenv("PATH"), "SERIALSPAN_CONFIG=")
	return cmd
}

func (h *recipeHost) shell(line string) *exec.Cmd {
	cmd := h.command("sh", "-c", "exec "+line)
	cmd.Env = append(cmd.Env, "SERIALSPAN_CONTROL_SOCKET="+h.Socket())
	return cmd
}

// must runs a script on the host.
func (h *recipeHost) must(script string, args ...string) {
	h.r.t.Helper()
	if out, err := h.command(append([]string{"sh", "-ec", script}, args...)...).CombinedOutput(); err != nil {
		h.r.t.Fatalf("run %s: %v\n%s", script, err, out)
	}
}

// plug makes a PTY appear as a USB stick. ids is "VID:PID".
func (h *recipeHost) plug(name, pty, ids, product string) {
	h.r.t.Helper()
	h.plugNumbered(name, pty, ids, product, "")
}

// plugNumbered is plug for a stick with a serial number. "" means none.
func (h *recipeHost) plugNumbered(name, pty, ids, product, serial string) {
	h.r.t.Helper()
	h.must(`port=1-$(($(ls /sys/class/tty | wc -l) + 1))
usb=/sys/devices/usb1/$port
tty=$usb/$port:1.0/tty/$0
mkdir -p $tty
echo ${2%:*} >$usb/idVendor
echo ${2#*:} >$usb/idProduct
echo "$3" >$usb/product
[ -z "$4" ] || echo $4 >$usb/serial
echo 00 >$usb/$port:1.0/bInterfaceNumber
echo DEVNAME=$0 >$tty/uevent
ln -sfn ../.. $tty/device
touch /dev/$0
mount --bind $1 /dev/$0
ln -s $tty /sys/class/tty/$0`, name, pty, ids, product, serial)
}

// open opens the PTY behind a symlink in the host's mount namespace.
func (h *recipeHost) open(link string) *os.File {
	h.r.t.Helper()
	pty, err := os.Readlink(filepath.Join("/proc", h.pid, "root", link))
	if err != nil {
		h.r.t.Fatal(err)
	}
	return lab.OpenTTY(h.r.t, pty)
}

// console runs the next command on a terminal, and presses Enter until the device prints answer. It then quits
// with Ctrl-A Ctrl-X.
func (r *recipe) console(answer string) {
	r.t.Helper()
	s, terminal, screen := r.next("console"), lab.NewTTY(r.t), &lab.Buffer{}
	cmd, tty := r.shells[s.machine](s.command), lab.OpenTTY(r.t, terminal.Path)
	cmd.Stdin, cmd.Stdout, cmd.Stderr = tty, screen, screen
	if err := cmd.Start(); err != nil {
		r.t.Fatal(err)
	}

	wait.For(r.t, "the device's answer", wait.Every(250*time.Millisecond, func() error {
		if strings.Contains(screen.String(), answer) {
			return s.compare(screen.String())
		}
		_, err := terminal.Write([]byte("\r"))
		return fmt.Errorf("the console shows %q (%v)", screen, err)
	}))

	if _, err := terminal.Write([]byte("\x01\x18")); err != nil {
		r.t.Fatal(err)
	}
	if err := cmd.Wait(); err != nil {
		r.t.Errorf("%s ended with %v, want success", s.command, err)
	}
	r.t.Logf("%s$ %s\n%s", s.machine, s.command, screen)
}

// awaitPrinted waits until the result of text contains want. That can be slow: a hang-up alone takes 30 s.
func awaitPrinted(t *testing.T, what string, text func() string, want string) {
	t.Helper()
	wait.For(t, what, wait.Every(500*time.Millisecond, func() error {
		if have := text(); !strings.Contains(have, want) {
			return fmt.Errorf("%q is not in:\n%s", want, have)
		}
		return nil
	}))
}
