package main

import (
	"flag"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/spf13/cobra"
	"github.com/spf13/cobra/doc"
	"github.com/spf13/pflag"

	"github.com/serialspan/serialspan/configs"
)

var manuals = flag.String("manuals", "", "write the man pages to this folder")

// TestManuals generates the man pages for all commands. The release build runs it, so that the binary does not
// have to include the generator.
func TestManuals(t *testing.T) {
	dir := *manuals
	if dir == "" {
		dir = t.TempDir()
	}
	root := new(app).root()
	anyMachine(root)
	if err := doc.GenManTree(root, &doc.GenManHeader{Source: "SerialSpan", Manual: "SerialSpan"}, dir); err != nil {
		t.Fatal(err)
	}
	for _, name := range []string{"serialspan.1", "serialspan-console.1", "serialspan-secret-rotate.1"} {
		text, err := os.ReadFile(filepath.Join(dir, name))
		if err != nil {
			t.Fatal(err)
		}
		if !strings.Contains(string(text), ".SH SYNOPSIS") {
			t.Errorf("%s has no synopsis:\n%s", name, text)
		}
	}
}

// anyMachine replaces host-specific flag defaults with generic ones, for a command and its subcommands.
func anyMachine(c *cobra.Command) {
	c.DisableAutoGenTag = true
	general := func(f *pflag.Flag) {
		f.Usage = strings.ReplaceAll(f.Usage, configs.DefaultDir(), "/etc/serialspan")
		switch f.DefValue {
		case configs.DefaultDir():
			f.DefValue = "/etc/serialspan"
		case configs.Default().Node.Name:
			f.DefValue = "the host name"
		}
	}
	c.Flags().VisitAll(general)
	c.PersistentFlags().VisitAll(general)
	for _, sub := range c.Commands() {
		anyMachine(sub)
	}
}
