package cable

import (
	"fmt"
	"slices"
	"strings"
)

// Way is a method of accessing the UART, spelled as in the table.
type Way string

// The access methods. Local is the baseline, so it has no rows in the table.
const (
	Local   Way = "local"
	PTY     Way = "PTY"
	Run     Way = "run"
	RFC2217 Way = "RFC 2217"
	Go      Way = "Go"
	USB     Way = "--usb"
	ESPHome Way = "ESPHome"
)

// Ways returns all access methods except Local.
func Ways() []Way { return []Way{PTY, USB, Run, RFC2217, Go, ESPHome} }

// Table maps each access method to the names of the rows that apply to it.
type Table map[Way][]string

// NewTable parses the table of differences in docs/reference/cable.md. Each row gives the access methods, the
// difference and the reason. A row is ignored unless it ends with its name in an HTML comment.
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
