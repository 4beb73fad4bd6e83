package view

import (
	"time"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/cmd/serialspan/internal/cli/output"
)

// printProblems prints the problems, and then the notes.
func printProblems(p *output.Page, s client.Status) {
	const width = len("problem")
	for _, f := range s.Details() {
		p.Entry(width, "problem", string(client.NodeDead), f.Summary)
		if f.Next != "" {
			p.Entry(width, "  to do", "", f.Next)
		}
		if f.Code != "" {
			p.Entry(width, "  code", "", string(f.Code)+", for "+output.Since(time.Duration(f.Since)))
		}
	}
	for _, f := range s.Notes {
		p.Entry(width, "note", "", f.Summary)
		if f.Next != "" {
			p.Entry(width, "  to do", "", f.Next)
		}
	}
}
