package arch

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/serialspan/serialspan/tests/internal/gosource"
	"github.com/serialspan/serialspan/tests/internal/lab"
	"github.com/serialspan/serialspan/tests/internal/manual"
	"github.com/serialspan/serialspan/tests/wait"
)

// otherPrograms lists the programs that the manual may show besides serialspan and make. Their command lines are
// checked for shell syntax, but not run.
var otherPrograms = []string{
	"addgroup", "adduser", "apk", "apt", "cd", "cp", "crane", "dnf", "docker", "firewall-cmd", "git", "go", "groupadd", "helm", "install", "kubectl", "mkdir",
	"socat", "systemctl", "talosctl", "tar", "usermod",
}

// notRun maps the commands that are parsed but not run to the reason.
var notRun = map[string]string{
	"init":    "changes the host; TestReadme runs it",
	"join":    "changes the host; TestReadme runs it",
	"publish": "needs a USB serial port; scripts/ports.txtar simulates one",
	"run":     "needs a UART with the example's device; TestProgramsUnderRun simulates those",
	"service": "changes the host; TestServiceInstall runs it",
	"signal":  "needs modem lines",
}

// serialspanArguments returns the arguments that a command line passes to serialspan, either directly or in a
// container.
func serialspanArguments(words []string) (args []string, ok bool) {
	for i, word := range words {
		isImage := i > 1 && words[0] == "docker" && words[1] == "run" && strings.Contains(word, "/serialspan:")
		if i == 0 && path.Base(word) == "serialspan" || word == "/serialspan" || isImage {
			return words[i+1:], true
		}
	}
	return nil, false
}

// checkShell checks that a block is valid shell syntax, that it uses only known programs, and that its make
// targets and repository paths exist.
func checkShell(_ *testing.T, b manual.Block) error {
	if out, err := exec.Command("sh", "-n", "-c", b.Text).CombinedOutput(); err != nil {
		return fmt.Errorf("%w: %s", err, out)
	}

	makefile, err := os.ReadFile("../../Makefile")
	if err != nil {
		return err
	}
	for _, words := range manual.ShellCommands(b.Text) {
		isScript := regexp.MustCompile(`^(\./)?(tests|\.ci)/`).MatchString(words[0])
		if !isScript && words[0] != "make" && path.Base(words[0]) != "serialspan" && !slices.Contains(otherPrograms, words[0]) {
			return fmt.Errorf("otherPrograms lacks %s", words[0])
		}

		for i, word := range words {
			if words[0] == "make" && i > 0 && !strings.Contains(word, "=") && !bytes.Contains(makefile, []byte("\n"+word+":")) {
				return fmt.Errorf("make has no target %s", word)
			}
			if _, err := os.Stat(filepath.Join("../..", word)); err != nil && (i == 0 && isScript || gosource.Below("deploy", word)) {
				return err
			}
		}
	}

	return nil
}

// Every serialspan command in the manual must parse, including those in inline code. The commands in sh blocks are
// then run in page order against a cluster of two agents.
func TestArchManualCommands(t *testing.T) {
	parser := lab.BuildWith(t, lab.Root(t), "cmd/serialspan", "accept/manual_accept.go")
	accept := func(mode string, args []string) error {
		if out, err := exec.Command(parser, append([]string{mode}, args...)...).CombinedOutput(); err != nil {
			return fmt.Errorf("serialspan %s: %w: %s", strings.Join(args, " "), err, out)
		}
		return nil
	}

	for _, wrong := range []string{"stats", "monitor x --write f", "attach", "attach a b", "secret turn"} {
		if accept("manual-accept", strings.Fields(wrong)) == nil {
			t.Errorf("the invalid command serialspan %s was accepted", wrong)
		}
	}

	for _, p := range manual.Pages(t) {
		for _, m := range inlineCode.FindAllStringSubmatch(p.Prose, -1) {
			for _, words := range manual.ShellCommands(strings.ReplaceAll(m[1], "\n", " ")) {
				if args, ok := serialspanArguments(words); ok && !slices.Contains(manual.GeneratedPages, p.Path) {
					if err := accept("manual-mention", args); err != nil {
						t.Errorf("%s: invalid inline command: %v", p.Path, err)
					}
				}
			}
		}

		var run [][]string
		for _, b := range p.Blocks {
			for _, words := range manual.ShellCommands(b.Text) {
				args, ok := serialspanArguments(words)
				if !ok || b.Label != "sh" {
					continue
				}
				if err := accept("manual-accept", args); err != nil {
					t.Errorf("%s: invalid command: %v", b.Where, err)
				} else if len(args) > 0 && notRun[args[0]] == "" {
					run = append(run, args)
				}
			}
		}

		if len(run) > 0 {
			t.Run(p.Path, func(t *testing.T) {
				t.Parallel()
				server := manualCluster(t)
				for _, args := range run {
					runFromManual(t, server, args)
				}
			})
		}
	}
}

// manualCluster starts the manual's two example hosts on loopback: "shed", which owns the devices, and "server",
// which it returns.
func manualCluster(t *testing.T) *lab.Agent {
	t.Helper()
	secret, names := lab.NewSecret(t), []string{"shed-zwave", "garage-zwave", "lab-esp32"}
	start := func(name string, join []string, rules []lab.Settings) *lab.Agent {
		return lab.StartAgent(t, nil, name, secret, lab.Settings{
			"mesh":    lab.Settings{"listen": "127.0.0.1:0", "kubespan": "off"},
			"http":    lab.Settings{"listen": "off"},
			"cluster": lab.Settings{"join": join},
			"devices": lab.Settings{"rules": rules},
		})
	}

	var rules []lab.Settings
	for _, name := range names {
		rules = append(rules, lab.Settings{"match": lab.Settings{"path": lab.NewTTY(t).Path}, "name": name, "history": "64kB"})
	}
	status, err := start("shed", []string{}, rules).Client().Status(t.Context())
	if err != nil {
		t.Fatal(err)
	}

	server := start("server", []string{fmt.Sprint(status.Listen)}, []lab.Settings{})
	for _, name := range names {
		server.WaitDevice(name)
	}
	return server
}

// runFromManual runs a command from the manual against agent. It redirects absolute paths to the agent's
// directory, and replaces listen addresses with free ports.
func runFromManual(t *testing.T, agent *lab.Agent, shown []string) {
	t.Helper()
	args, config := slices.Clone(shown), filepath.Join(agent.Dir, "serialspan.yaml")
	for i, arg := range args {
		switch {
		case path.IsAbs(arg):
			args[i] = filepath.Join(agent.Dir, path.Base(arg))
		case regexp.MustCompile(`:\d+$`).MatchString(arg):
			args[i] = "127.0.0.1:0"
		}
	}

	switch {
	case args[0] == "import": // use a separate file, or the agent would start listening on ser2net's port
		config = lab.WriteTemp(t, "control: {socket: none.sock}\n")
		args = append(args, lab.WriteTemp(t, "connection: &zwave\n  accepter: tcp,3333\n  connector: serialdev,/dev/ttyNONE0,115200n81\n"))
	case slices.Contains(args, "remove"):
		args = append(args, "--yes")
	}

	ctx, cancel := context.WithTimeout(t.Context(), wait.Limit)
	defer cancel()
	output := &lab.Buffer{}
	cmd := exec.CommandContext(ctx, agent.Program, append(args, "--config", config)...)
	cmd.Dir, cmd.Stdout, cmd.Stderr = agent.Dir, output, output
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}

	if args[0] == "monitor" { // runs until Ctrl-C
		wait.For(t, "the first line of monitor", func() error {
			if output.String() == "" {
				return errors.New("it prints nothing")
			}
			return nil
		})
		_ = cmd.Process.Signal(os.Interrupt) // if it has already exited, Wait reports why
	}

	// doctor exits with 1 for a finding, and the test's host may have one, such as a wrong clock.
	if err := cmd.Wait(); err != nil && (args[0] != "doctor" || cmd.ProcessState.ExitCode() != 1) {
		t.Errorf("serialspan %s: %v\n%s", strings.Join(shown, " "), err, output)
	}
	t.Logf("serialspan %s\n%s", strings.Join(shown, " "), output)
}
