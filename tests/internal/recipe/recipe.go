package recipe

import (
	"fmt"
	"io"
	"os/exec"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"go.yaml.in/yaml/v3"

	"github.com/serialspan/serialspan/tests/internal/lab"
	"github.com/serialspan/serialspan/tests/internal/manual"
	"github.com/serialspan/serialspan/tests/wait"
)

// Recipe is a section of the manual whose commands a test runs.
type Recipe struct {
	manual.Page
	T       *testing.T
	Steps   []Step // the commands not yet run
	Network *lab.Network
	Secret  string
	// Shells maps each host to a function that builds the command for a shell line.
	Shells map[string]func(line string) *exec.Cmd
}

// New reads one of manual.RecipeSections.
func New(t *testing.T, section string) *Recipe {
	return NewSection(t, "the recipe", section, "shed", "server")
}

// NewSection parses a section of a manual page. The test fails unless it runs all of the section's commands.
func NewSection(t *testing.T, page, section string, hosts ...string) *Recipe {
	r := &Recipe{
		Page: manual.Parse(page, section), T: t, Shells: map[string]func(string) *exec.Cmd{},
		Network: lab.NewNetwork(t, hosts...), Secret: lab.NewSecret(t),
	}
	for _, b := range r.Blocks {
		for line := range strings.Lines(b.Text) {
			if m := Prompt.FindStringSubmatch(strings.TrimSpace(line)); m != nil {
				r.Steps = append(r.Steps, Step{Machine: m[1], Command: m[2]})
			} else if b.Label == "console" {
				r.Steps[len(r.Steps)-1].Output += line
			}
		}
	}

	t.Cleanup(func() {
		if len(r.Steps) > 0 && !t.Failed() {
			t.Errorf("the test did not run the manual's command %q", r.Steps[0].Command)
		}
	})
	return r
}

// Next consumes and returns the section's next command, which must contain word.
func (r *Recipe) Next(word string) Step {
	r.T.Helper()
	if len(r.Steps) == 0 || !strings.Contains(r.Steps[0].Command, word) {
		r.T.Fatalf("the test expects a command with %q, and the page has %q", word, r.Steps)
	}
	s := r.Steps[0]
	r.Steps = r.Steps[1:]
	return s
}

// Run runs the next command, and checks that it succeeds with the documented output.
func (r *Recipe) Run(word string) {
	r.T.Helper()
	r.RunWith(word, nil)
}

// RunWith is like Run, but takes stdin and returns the output.
func (r *Recipe) RunWith(word string, stdin io.Reader) string {
	r.T.Helper()
	s := r.Next(word)
	cmd := r.Shells[s.Machine](s.Command)
	cmd.Stdin = stdin
	out, err := cmd.CombinedOutput()
	if err != nil {
		r.T.Fatalf("run %s: %v\n%s", s.Command, err, out)
	}
	if err := s.Compare(string(out)); err != nil {
		r.T.Error(err)
	}
	r.T.Logf("%s$ %s\n%s", s.Machine, s.Command, out)
	return string(out)
}

// Await repeats the next command until it prints the documented output. The command must have no side effects.
func (r *Recipe) Await(word string) {
	r.T.Helper()
	s := r.Next(word)
	var out []byte
	wait.For(r.T, s.Command, wait.Every(500*time.Millisecond, func() error {
		out, _ = r.Shells[s.Machine](s.Command).CombinedOutput() // status fails if something is wrong
		return s.Compare(string(out))
	}))
	r.T.Logf("%s$ %s\n%s", s.Machine, s.Command, out)
}

// File returns the section's block with a label, and decodes its YAML into a value.
func (r *Recipe) File(label string, value any) string {
	r.T.Helper()
	i := slices.IndexFunc(r.Blocks, func(b manual.Block) bool { return b.Label == label })
	if i < 0 {
		r.T.Fatalf("the recipe has no block %q", label)
	}
	if err := yaml.Unmarshal([]byte(r.Blocks[i].Text), value); err != nil {
		r.T.Fatal(err)
	}
	return r.Blocks[i].Text
}

// Quoted returns the submatches of a pattern in the section's prose.
func (r *Recipe) Quoted(pattern string) []string {
	r.T.Helper()
	m := regexp.MustCompile(pattern).FindStringSubmatch(r.Prose)
	if m == nil {
		r.T.Fatalf("the recipe's text does not match %q", pattern)
	}
	return m[1:]
}

// Console runs the next command on a terminal, and presses Enter until the device prints answer. It then quits
// with Ctrl-A Ctrl-X.
func (r *Recipe) Console(answer string) {
	r.T.Helper()
	s, terminal, screen := r.Next("console"), lab.NewTTY(r.T), &lab.Buffer{}
	cmd, tty := r.Shells[s.Machine](s.Command), lab.OpenTTY(r.T, terminal.Path)
	cmd.Stdin, cmd.Stdout, cmd.Stderr = tty, screen, screen
	if err := cmd.Start(); err != nil {
		r.T.Fatal(err)
	}

	wait.For(r.T, "the device's answer", wait.Every(250*time.Millisecond, func() error {
		if strings.Contains(screen.String(), answer) {
			return s.Compare(screen.String())
		}
		_, err := terminal.Write([]byte("\r"))
		return fmt.Errorf("the console shows %q (%v)", screen, err)
	}))

	if _, err := terminal.Write([]byte("\x01\x18")); err != nil {
		r.T.Fatal(err)
	}
	if err := cmd.Wait(); err != nil {
		r.T.Errorf("%s ended with %v, want success", s.Command, err)
	}
	r.T.Logf("%s$ %s\n%s", s.Machine, s.Command, screen)
}

// WithoutPage returns a recipe that has a network but no commands to type.
func WithoutPage(t *testing.T, network *lab.Network) *Recipe {
	lab.NeedTools(t, "nsenter")
	return &Recipe{T: t, Network: network, Shells: map[string]func(string) *exec.Cmd{}}
}

// Texts returns the blocks with a label, in the page's order.
func (r *Recipe) Texts(label string) (texts []string) {
	for _, b := range r.Blocks {
		if b.Label == label {
			texts = append(texts, b.Text)
		}
	}
	return texts
}
