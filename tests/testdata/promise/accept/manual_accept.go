package main

import (
	"fmt"
	"os"
)

// TestArchManualCommands adds this file to cmd/serialspan by an overlay. After the argument
// "manual-accept" the program parses a command line and checks its arguments, but does not run it.
// After "manual-mention" the command may lack all its arguments, as a name in a sentence does.
func init() {
	if len(os.Args) < 2 || os.Args[1] != "manual-accept" && os.Args[1] != "manual-mention" {
		return
	}
	root := new(app).root()
	root.InitDefaultHelpCmd()
	root.InitDefaultCompletionCmd()
	root.InitDefaultVersionFlag()
	c, rest, err := root.Find(os.Args[2:])
	if err == nil {
		c.InitDefaultHelpFlag()
		err = c.ParseFlags(rest)
	}
	switch args := c.Flags().Args(); {
	case err != nil:
	case c.HasSubCommands() && len(args) > 0:
		err = fmt.Errorf("unknown command %q", args[0])
	case len(args) > 0 || os.Args[1] == "manual-accept":
		err = c.ValidateArgs(args)
	}
	if err != nil {
		fmt.Println(err)
		os.Exit(2)
	}
	os.Exit(0)
}
