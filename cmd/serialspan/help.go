package main

import (
	"cmp"
	"fmt"
	"regexp"
	"strings"
	"unicode/utf8"

	"github.com/spf13/cobra"

	"github.com/serialspan/serialspan/cmd/serialspan/internal/cli/output"
)

// group is a group of commands in the help, in the order in which people need them.
type group struct {
	title    string
	commands []*cobra.Command
}

// printHelp shows what a command does and how to use it, at any width of the terminal.
func (a *app) printHelp(c *cobra.Command, groups []group) {
	p := output.NewPage(a.out)
	p.Columns = min(cmp.Or(p.Columns, output.TextColumns), output.TextColumns)
	for paragraph := range strings.SplitSeq(strings.TrimSpace(cmp.Or(c.Long, c.Short)), "\n\n") {
		addParagraph(p, paragraph)
		fmt.Fprintln(&p.Out)
	}
	fmt.Fprintln(&p.Out, "Usage")
	if c.Runnable() {
		p.Entry(0, "", "", c.UseLine())
	}
	if c.HasAvailableSubCommands() {
		p.Entry(0, "", "", c.CommandPath()+" COMMAND")
	}
	if len(c.Aliases) > 0 {
		p.Entry(0, "", "", "or shorter: "+strings.Join(c.Aliases, ", "))
	}
	if c.HasExample() {
		fmt.Fprintf(&p.Out, "\nExamples\n%s\n", c.Example)
	}
	if c.HasParent() {
		groups = []group{{"Commands", c.Commands()}}
	}
	for _, g := range groups {
		addCommands(p, g)
	}
	addFlags(p, "Options", c.LocalFlags().FlagUsages())
	if c.HasParent() {
		fmt.Fprintln(&p.Out)
		p.Say("--config and --socket choose the agent, as \"%s --help\" explains.", c.Root().Name())
	} else {
		fmt.Fprintln(&p.Out)
		p.Say("\"%s COMMAND --help\" explains a command.", c.Name())
	}
	_ = p.Write(a.out, a.err)
}

// addParagraph adds a paragraph. It breaks the lines anew if one is too long. Shorter lines,
// as in a table of keys, stay as they are.
func addParagraph(p *output.Page, text string) {
	for line := range strings.SplitSeq(text, "\n") {
		if utf8.RuneCountInString(line) > output.TextColumns {
			p.Say("%s", strings.ReplaceAll(text, "\n", " "))
			return
		}
	}
	fmt.Fprintln(&p.Out, text)
}

func addCommands(p *output.Page, g group) {
	width := 0
	for _, c := range g.commands {
		if c.IsAvailableCommand() {
			width = max(width, len("  "+c.Name()))
		}
	}
	if width == 0 {
		return
	}
	fmt.Fprintln(&p.Out, "\n"+g.title)
	for _, c := range g.commands {
		if c.IsAvailableCommand() {
			p.Entry(width, "  "+c.Name(), "", c.Short)
		}
	}
}

// optionalValue matches pflag's text for a value that may be left out, as in --usb PATH[="auto"].
// Such a value must follow a "=".
var optionalValue = regexp.MustCompile(` (\S+)\[=.*\]$`)

// addFlags adds the flags. usages is the text of pflag, with lines "-s, --name value   usage".
func addFlags(p *output.Page, title, usages string) {
	if usages == "" {
		return
	}
	var names, texts []string
	width := 0
	for line := range strings.Lines(usages) {
		const shorthand = len("  -s, ")
		name, text, _ := strings.Cut(line[shorthand:], "   ")
		name = line[:shorthand] + optionalValue.ReplaceAllString(strings.TrimSuffix(name, "[=true|false]"), "[=$1]")
		names, texts = append(names, name), append(texts, strings.TrimSpace(text))
		width = max(width, len(name))
	}
	fmt.Fprintln(&p.Out, "\n"+title)
	for i, name := range names {
		p.Entry(width, name, "", texts[i])
	}
}
