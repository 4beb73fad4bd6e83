package tests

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
	"time"

	"github.com/serialspan/serialspan/bridge/capture"
	"github.com/serialspan/serialspan/tests/internal/lab"
	"github.com/serialspan/serialspan/tests/wait"
)

// otherPrograms are those that a page may show besides serialspan and make. The shell parses their
// command lines, and no test runs them as they stand.
var otherPrograms = []string{
	"addgroup", "adduser", "apk", "apt", "cp", "crane", "dnf", "docker", "firewall-cmd", "git", "go", "groupadd", "helm", "install", "kubectl", "mkdir",
	"systemctl", "talosctl", "tar", "usermod",
}

// notRun has the commands that the program only has to accept, each with the reason.
var notRun = map[string]string{
	"init":    "changes the host; TestReadme runs it",
	"join":    "changes the host; TestReadme runs it",
	"publish": "needs a USB serial port; scripts/ports.txtar simulates one",
	"run":     "needs a UART with the example's device; TestProgramsUnderRun simulates those",
	"service": "changes the host; TestServiceInstall runs it",
	"signal":  "needs modem lines",
}

var shellWord = regexp.MustCompile(`#.*|\n|&&|\|\|?|;|(?:'[^']*'|"[^"]*"|\$\([^)]*\)|[^\s'";|&])+`)

// shellCommands splits a script into commands and words, without comments, quotes, sudo and variables.
func shellCommands(script string) (commands [][]string) {
	var words []string
	for _, word := range shellWord.FindAllString(strings.ReplaceAll(script, "\\\n", " ")+"\n", -1) {
		switch {
		case word[0] == '#', words == nil && (word == "sudo" || strings.Contains(word, "=")):
		case !slices.Contains([]string{"\n", "&&", "||", "|", ";"}, word):
			words = append(words, regexp.MustCompile(`'([^']*)'|"([^"]*)"`).ReplaceAllString(word, "$1$2"))
		case words != nil:
			commands, words = append(commands, words), nil
		}
	}
	return commands
}

// serialspanArguments returns those that a command gives to serialspan, also inside a container.
func serialspanArguments(words []string) (args []string, ok bool) {
	for i, word := range words {
		isImage := i > 1 && words[0] == "docker" && words[1] == "run" && strings.Contains(word, "/serialspan:")
		if i == 0 && path.Base(word) == "serialspan" || word == "/serialspan" || isImage {
			return words[i+1:], true
		}
	}
	return nil, false
}

// checkShell: the shell parses the block, and its programs, make targets and files of the
// repository exist.
func checkShell(_ *testing.T, b manualBlock) error {
	if out, err := exec.Command("sh", "-n", "-c", b.text).CombinedOutput(); err != nil {
		return fmt.Errorf("%w: %s", err, out)
	}
	makefile, err := os.ReadFile("../Makefile")
	if err != nil {
		return err
	}
	for _, words := range shellCommands(b.text) {
		isScript := regexp.MustCompile(`^(\./)?(tests|\.ci)/`).MatchString(words[0])
		if !isScript && words[0] != "make" && path.Base(words[0]) != "serialspan" && !slices.Contains(otherPrograms, words[0]) {
			return fmt.Errorf("otherPrograms lacks %s", words[0])
		}
		for i, word := range words {
			if words[0] == "make" && i > 0 && !strings.Contains(word, "=") && !bytes.Contains(makefile, []byte("\n"+word+":")) {
				return fmt.Errorf("make has no target %s", word)
			}
			if _, err := os.Stat(filepath.Join("..", word)); err != nil && (i == 0 && isScript || below("deploy", word)) {
				return err
			}
		}
	}
	return nil
}

// TestArchManualCommands: the program accepts each serialspan command of a page, also one in a
// sentence. Those of the sh blocks then run, in the page's order, in a cluster of two agents.
func TestArchManualCommands(t *testing.T) {
	parser := buildWith(t, lab.Root(t), "cmd/serialspan", "accept/manual_accept.go")
	accept := func(mode string, args []string) error {
		if out, err := exec.Command(parser, append([]string{mode}, args...)...).CombinedOutput(); err != nil {
			return fmt.Errorf("serialspan %s: %w: %s", strings.Join(args, " "), err, out)
		}
		return nil
	}
	for _, wrong := range []string{"stats", "monitor x --write f", "attach", "attach a b", "secret turn"} {
		if accept("manual-accept", strings.Fields(wrong)) == nil {
			t.Errorf("serialspan %s is accepted", wrong)
		}
	}
	for _, p := range manualPages(t) {
		for _, m := range inlineCode.FindAllStringSubmatch(p.prose, -1) {
			for _, words := range shellCommands(strings.ReplaceAll(m[1], "\n", " ")) {
				if args, ok := serialspanArguments(words); ok && !slices.Contains(generatedPages, p.path) {
					if err := accept("manual-mention", args); err != nil {
						t.Errorf("%s: %v", p.path, err)
					}
				}
			}
		}
		var run [][]string
		for _, b := range p.blocks {
			for _, words := range shellCommands(b.text) {
				args, ok := serialspanArguments(words)
				if !ok || b.label != "sh" {
					continue
				}
				if err := accept("manual-accept", args); err != nil {
					t.Errorf("%s: %v", b.where, err)
				} else if len(args) > 0 && notRun[args[0]] == "" {
					run = append(run, args)
				}
			}
		}
		if len(run) > 0 {
			t.Run(p.path, func(t *testing.T) {
				t.Parallel()
				server := manualCluster(t)
				for _, args := range run {
					runFromManual(t, server, args)
				}
			})
		}
	}
}

// manualCluster starts the hosts of the examples on loopback, and returns "server". "shed" has the devices.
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

// runFromManual runs a command for the agent. Paths move into the agent's directory, and ports are free ones.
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
	case args[0] == "import": // into a file that no agent reads: it would listen at ser2net's port
		config = writeTemp(t, "control: {socket: none.sock}\n")
		args = append(args, writeTemp(t, "connection: &zwave\n  accepter: tcp,3333\n  connector: serialdev,/dev/ttyNONE0,115200n81\n"))
	case slices.Contains(args, "remove"):
		args = append(args, "--yes")
	}
	ctx, cancel := context.WithTimeout(t.Context(), wait.Limit)
	defer cancel()
	output := &lockedBuffer{}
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
		_ = cmd.Process.Signal(os.Interrupt) // if it has ended, Wait says why
	}
	// doctor exits with 1 for a finding, and the test's host may have one, such as a wrong clock.
	if err := cmd.Wait(); err != nil && (args[0] != "doctor" || cmd.ProcessState.ExitCode() != 1) {
		t.Errorf("serialspan %s: %v\n%s", strings.Join(shown, " "), err, output)
	}
	t.Logf("serialspan %s\n%s", strings.Join(shown, " "), output)
}

func writeTemp(t *testing.T, text string) string {
	t.Helper()
	file := filepath.Join(t.TempDir(), "file.yaml")
	if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	return file
}

// TestManualByTools gives blocks of the pages to the programs that they are written for. Helm
// checks values against the chart's schema.
func TestManualByTools(t *testing.T) {
	t.Parallel()
	run := func(t *testing.T, b manualBlock, program string, args ...string) string {
		t.Helper()
		lab.NeedTools(t, program)
		out, err := exec.CommandContext(t.Context(), program, args...).CombinedOutput()
		if err != nil {
			t.Errorf("%s: %s %s: %v\n%s", b.where, program, strings.Join(args, " "), err, out)
		}
		return string(out)
	}
	t.Run("helm", func(t *testing.T) {
		template := []string{"template", "serialspan", "../deploy/helm/serialspan", "--kube-version=1.36.0", "--api-versions=resource.k8s.io/v1"}
		for _, b := range manualBlocks(t, "yaml values") {
			run(t, b, "helm", append(template, "--values", writeTemp(t, b.text))...)
		}
		for _, b := range manualBlocks(t, "sh") {
			for _, words := range shellCommands(b.text) {
				if words[0] != "helm" {
					continue
				}
				run(t, b, "helm", append(words[1:], "--help")...) // parses the flags, and needs no cluster
				args := slices.Clone(template)
				for i, word := range words {
					if word == "--set" {
						args = append(args, word, words[i+1])
					}
				}
				run(t, b, "helm", args...)
			}
		}
	})
	t.Run("promtool", func(t *testing.T) {
		for _, b := range manualBlocks(t, "yaml prometheus") {
			run(t, b, "promtool", "check", "config", "--syntax-only", writeTemp(t, b.text))
		}
	})
	t.Run("python", func(t *testing.T) {
		var file bytes.Buffer
		w, err := capture.NewWriter(&file)
		if err == nil {
			err = errors.Join(
				w.Write(capture.Event{At: time.Second, Kind: capture.ToDevice, Data: []byte{1, 3}}),
				w.Write(capture.Event{At: time.Second, Kind: capture.Note, Text: "skipped"}),
				w.Write(capture.Event{At: 2 * time.Second, Kind: capture.FromDevice, Data: []byte{6}}))
		}
		if err != nil {
			t.Fatal(err)
		}
		for _, b := range manualBlocks(t, "python") {
			if out := run(t, b, "python3", "-c", b.text, writeTemp(t, file.String())); out != "1.0 > 01 03\n2.0 < 06\n" {
				t.Errorf("%s prints %q", b.where, out)
			}
		}
	})
}
