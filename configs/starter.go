package configs

import (
	"fmt"
	"strconv"
	"strings"
)

// Starter holds the values for the initial configuration file that "init" and "join" write.
type Starter struct {
	Name     string   // the value of node.name
	StateDir string   // the value of node.state_dir; if empty, the key is omitted
	Join     []string // the HOST:PORT of members to join; empty for the first host of a cluster
}

// File returns the text of the configuration file. It expects the cluster secret's file in the same directory.
func (s Starter) File() []byte {
	var b strings.Builder
	b.WriteString(starterHead)
	b.WriteString("# SerialSpan configuration for this host. Validate it with \"serialspan config check\".\n")

	b.WriteString("node:\n  name: " + strconv.Quote(s.Name) + "\n")
	if s.StateDir != "" {
		b.WriteString("  state_dir: " + strconv.Quote(s.StateDir) + "\n")
	}

	b.WriteString("cluster:\n  secret_file: " + SecretFileName + "   # relative to this file; " + starterSecret + "\n")
	if len(s.Join) > 0 {
		b.WriteString("  join:\n")
		for _, host := range s.Join {
			b.WriteString("    - " + strconv.Quote(host) + "\n")
		}
	}

	fmt.Fprintf(&b, "mesh:\n  listen: \":%d\"   # UDP\n", DefaultPort)
	b.WriteString(`devices:
  publish: known      # known | all | listed
  rules:
` + starterExamples)
	return []byte(b.String())
}
