package main

import (
	"flag"
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
)

var update = flag.Bool("update", false, "write "+referenceFile)

const (
	referenceFile   = "../../docs/reference/cli.md"
	referenceUpdate = "go test ./cmd/serialspan -run TestReference -update"
)

// TestReference checks that docs/reference/cli.md matches the commands' help texts and flags.
func TestReference(t *testing.T) {
	want := reference()
	if *update {
		if err := os.WriteFile(referenceFile, []byte(want), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	have, err := os.ReadFile(referenceFile)
	if err != nil || string(have) != want {
		t.Fatalf("docs/reference/cli.md differs from the commands (read error: %v); run: %s", err, referenceUpdate)
	}
}

// reference generates the command reference: an introduction, a table of commands, and a section for each command.
func reference() string {
	root := new(app).root()
	root.InitDefaultCompletionCmd()
	root.InitDefaultVersionFlag()
	anyMachine(root)

	var w strings.Builder
	fmt.Fprintf(&w, "# Command reference\n\n<!-- Made from the help texts by %q; do not edit. -->\n", referenceUpdate)
	writeText(&w, root.Long)
	fmt.Fprint(&w, "\nEvery command takes `--config`, `--socket` and `--help`. The keys of the configuration file are in the "+
		"[configuration reference](../../configs/REFERENCE.md).\n")
	writeFlags(&w, root)

	fmt.Fprint(&w, "\n| command | purpose |\n|---|---|\n")
	all := commandsBelow(root)
	for _, c := range all {
		fmt.Fprintf(&w, "| [`%s`](#%s) | %s |\n", strings.TrimPrefix(c.CommandPath(), "serialspan "), strings.ReplaceAll(c.CommandPath(), " ", "-"), markdown(c.Short))
	}

	for _, c := range all {
		use := c.UseLine()
		if !c.Runnable() {
			use = c.CommandPath() + " " + strings.Join(namesOf(c.Commands()), "|")
		}
		fmt.Fprintf(&w, "\n## %s\n\n%s.\n\n```text\n%s\n```\n", c.CommandPath(), markdown(c.Short), use)
		if len(c.Aliases) > 0 {
			fmt.Fprintf(&w, "\nAlias: `%s`.\n", strings.Join(c.Aliases, "`, `"))
		}
		writeText(&w, c.Long)
		if c.HasExample() {
			writeText(&w, "Examples:\n\n"+c.Example)
		}
		writeFlags(&w, c)
	}
	return w.String()
}

// commandsBelow returns all subcommands, depth first and sorted by name. It omits those of "completion", whose
// help comes from cobra and includes macOS instructions.
func commandsBelow(parent *cobra.Command) (all []*cobra.Command) {
	byName := func(a, b *cobra.Command) int { return strings.Compare(a.Name(), b.Name()) }
	for _, c := range slices.SortedFunc(slices.Values(parent.Commands()), byName) {
		if c.IsAvailableCommand() && parent.Name() != "completion" {
			all = slices.Concat(all, []*cobra.Command{c}, commandsBelow(c))
		}
	}
	return all
}

func namesOf(commands []*cobra.Command) (names []string) {
	for _, c := range commands {
		names = append(names, c.Name())
	}
	slices.Sort(names)
	return names
}

// writeText writes help text as Markdown. Indented paragraphs become code blocks.
func writeText(w *strings.Builder, text string) {
	for paragraph := range strings.SplitSeq(strings.TrimRight(text, "\n"), "\n\n") {
		if strings.HasPrefix(paragraph, "  ") {
			fmt.Fprintf(w, "\n```text\n%s\n```\n", paragraph)
		} else if paragraph != "" {
			fmt.Fprintf(w, "\n%s\n", markdown(paragraph))
		}
	}
}

func writeFlags(w *strings.Builder, c *cobra.Command) {
	header := "\n| flag | meaning |\n|---|---|\n"
	c.LocalFlags().VisitAll(func(f *pflag.Flag) {
		if f.Hidden {
			return
		}

		value, usage := pflag.UnquoteUsage(f)
		name := "--" + f.Name
		if f.Shorthand != "" {
			name = "-" + f.Shorthand + ", " + name
		}
		switch {
		case f.Value.Type() == "bool":
		case f.NoOptDefVal != "":
			name += "[=" + value + "]"
		default:
			name += " " + value
		}

		if !slices.Contains([]string{"", "false", "0s", "[]"}, f.DefValue) && !strings.Contains(usage, "(default") {
			usage += " (default: " + f.DefValue + ")"
		}
		fmt.Fprintf(w, "%s| `%s` | %s |\n", header, name, markdown(usage))
		header = ""
	})
}

// markdown escapes the characters that Markdown would read as markup.
var markdown = strings.NewReplacer(`\`, `\\`, "|", `\|`, "<", `\<`, "*", `\*`, "$", `\$`).Replace
