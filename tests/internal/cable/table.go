package cable

import (
	"fmt"
	"slices"
	"strings"
)

// Way is how a program reaches the UART, as the table spells it.
type Way string

// The ways. Local is the control, and has no row.
const (
	Local   Way = "local"
	PTY     Way = "PTY"
	Run     Way = "run"
	RFC2217 Way = "RFC 2217"
	Go      Way = "Go"
	USB     Way = "--usb"
	ESPHome Way = "ESPHome"
)

// Ways returns the ways in.
func Ways() []Way { return []Way{PTY, USB, Run, RFC2217, Go, ESPHome} }

// Table has the names of the rows of each way.
type Table map[Way][]string

// NewTable reads the table of differences from the text of docs/reference/cable.md. Its rows begin with a name in
// backquotes, and go on with the ways, the difference and the reason.
func NewTable(page string) (Table, error) {
	table := Table{}
	for text := range strings.Lines(page) {
		if !strings.HasPrefix(text, "| `") {
			continue
		}
		cells := strings.Split(strings.Trim(strings.ReplaceAll(text, "`", ""), "| \n"), " | ")
		if len(cells) != 4 || slices.Contains(cells, "") {
			return nil, fmt.Errorf("row %q: want a name, ways, a difference and a reason", text)
		}
		ways := Ways()
		if cells[1] != "all" {
			ways = nil
			for name := range strings.SplitSeq(cells[1], ", ") {
				ways = append(ways, Way(name))
			}
		}
		for _, way := range ways {
			if !slices.Contains(Ways(), way) {
				return nil, fmt.Errorf("row %s: %q is none of the ways %q", cells[0], way, Ways())
			}
			table[way] = append(table[way], cells[0])
		}
	}
	return table, nil
}
