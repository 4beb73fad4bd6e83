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

// NewTable reads the table of differences from the text of docs/reference/cable.md. A row has the ways, the
// difference and the reason. It counts only if it ends with its name in an HTML comment, which readers do not see.
func NewTable(page string) (Table, error) {
	table := Table{}
	for text := range strings.Lines(page) {
		row, comment, isNamed := strings.Cut(text, "<!--")
		if !isNamed || !strings.HasPrefix(row, "| ") {
			continue
		}
		label, _, _ := strings.Cut(comment, "-->")
		cells := append([]string{label}, strings.Split(strings.Trim(strings.ReplaceAll(row, "`", ""), "| "), " | ")...)
		if len(cells) != 4 || slices.Contains(cells, "") {
			return nil, fmt.Errorf("row %q: want ways, a difference, a reason and a name", text)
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
