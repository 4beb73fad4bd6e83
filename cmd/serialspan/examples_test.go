package main

import (
	"strings"
	"testing"
)

// Every example in the help uses valid flags and arguments.
func TestExamples(t *testing.T) {
	count := 0
	for _, shown := range commandsBelow(new(app).root()) {
		for line := range strings.Lines(shown.Example) {
			count++
			c, rest, err := new(app).root().Find(strings.Fields(line)[1:])
			if err == nil {
				err = c.ParseFlags(rest)
			}
			if err == nil {
				err = c.ValidateArgs(c.Flags().Args())
			}
			if err != nil {
				t.Errorf("invalid example %q: %v", strings.TrimSpace(line), err)
			}
		}
	}

	if count < 30 {
		t.Errorf("the help has %d examples, want at least 30", count)
	}
}
