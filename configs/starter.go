package configs

import (
	"fmt"
	"strconv"
	"strings"
)

// Starter has the values of a first configuration file, which "init" and "join" write.
type Starter struct {
	Name     string   // of the node
	StateDir string   // "": the default, not written
	Join     []string // HOST:PORT of members; empty: the first node
}

// File returns the text of the configuration file. The file with the cluster secret
// belongs into the same folder.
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
