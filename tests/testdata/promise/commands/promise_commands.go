package main

import (
	"fmt"
	"os"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
)

// The test adds this file to cmd/serialspan by an overlay. With the argument "promise-commands"
// the program then prints its commands and flags.
func init() {
	if len(os.Args) != 2 || os.Args[1] != "promise-commands" {
		return
	}
	root := new(app).root()
	root.InitDefaultHelpCmd()
	root.InitDefaultCompletionCmd()
	root.InitDefaultVersionFlag()
	var list func(c *cobra.Command)
	list = func(c *cobra.Command) {
		path := c.CommandPath()
		fmt.Println("command", path)
		for _, alias := range c.Aliases {
			fmt.Println("command", strings.TrimSuffix(path, c.Name())+alias, "=", c.Name())
		}
		c.InitDefaultHelpFlag()
		flag := func(f *pflag.Flag) {
			fmt.Println("flag", path, "--"+f.Name, f.Value.Type())
			if f.Shorthand != "" {
				fmt.Println("flag", path, "-"+f.Shorthand, "=", "--"+f.Name)
			}
		}
		c.LocalFlags().VisitAll(flag)
		c.InheritedFlags().VisitAll(flag)
		for _, sub := range c.Commands() {
			list(sub)
		}
	}
	list(root)
	os.Exit(0)
}
