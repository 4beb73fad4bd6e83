package main

import (
	"strings"
	"testing"
	"unicode/utf8"

	"github.com/spf13/cobra"
)

// The top-level help lists every command, and every help text fits 80 columns.
func TestHelp(t *testing.T) {
	root := new(app).root()
	first := command(t, "", "--help")
	for _, c := range root.Commands() {
		if c.IsAvailableCommand() && !strings.Contains(first.out, "\n  "+c.Name()+" ") {
			t.Errorf("%s is not in\n%s", c.Name(), first.out)
		}
	}

	var check func(c *cobra.Command)
	check = func(c *cobra.Command) {
		words := append(strings.Fields(c.CommandPath())[1:], "--help")
		r := command(t, "", words...)
		if r.code != 0 || r.err != "" || !strings.Contains(r.out, "\n  "+c.CommandPath()) {
			t.Errorf("%v: got %+v, want exit 0, a usage line and empty stderr", words, r)
		}
		for line := range strings.Lines(r.out) {
			if utf8.RuneCountInString(strings.TrimRight(line, "\n")) > 80 && strings.Count(strings.TrimSpace(line), " ") > 1 {
				t.Errorf("%v: too wide: %s", words, line)
			}
		}
		for _, sub := range c.Commands() {
			check(sub)
		}
	}
	check(root)
}

// People search the help for "baud", not for "line".
func TestLineFlagMentionsBaud(t *testing.T) {
	for _, c := range new(app).root().Commands() {
		if f := c.Flags().Lookup("line"); f != nil && !strings.Contains(f.Usage, "baud") {
			t.Errorf("help for %s --line is %q, want it to mention baud", c.Name(), f.Usage)
		}
	}
}
