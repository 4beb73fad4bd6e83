package view

import (
	"fmt"
	"time"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/cmd/serialspan/internal/output"
)

// Events adds a line for each event.
func Events(p *output.Page, events []client.Event) {
	for _, e := range events {
		text, state := e.Text, ""
		if e.Times > 1 {
			text += fmt.Sprintf(" (%d times)", e.Times)
		}
		if e.Wrong {
			state = string(client.NodeDead)
		}
		p.Entry(len(time.Stamp), time.Now().Add(-time.Duration(e.Ago)).Format(time.Stamp), state, text)
	}
}
