package output

import (
	"fmt"
	"strings"
	"unicode/utf8"

	"github.com/serialspan/serialspan/registry/naming"
)

// columnGap is the space between two columns.
const columnGap = "  "

// Table is a table for people. If the terminal is too narrow, the widest columns are cut.
// Output to a pipe is never cut.
type Table struct {
	Header []string
	rows   [][]string
}

// Add adds a row, with a cell for each column of Header.
func (t *Table) Add(cells ...string) { t.rows = append(t.rows, cells) }

// Write adds the table to a page. States have a colour there.
func (t *Table) Write(p *Page) {
	all := append([][]string{t.Header}, t.rows...)
	widths := make([]int, len(t.Header))
	for _, row := range all {
		for i, cell := range row {
			widths[i] = max(widths[i], utf8.RuneCountInString(naming.Printable(cell)))
		}
	}
	if p.Columns > 0 {
		shrink(widths, p.Columns)
	}
	for n, row := range all {
		var line strings.Builder
		for i, cell := range row {
			shown := Cut(naming.Printable(cell), widths[i])
			blank := strings.Repeat(" ", widths[i]-utf8.RuneCountInString(shown)) + columnGap
			if n > 0 && t.Header[i] == StateColumn {
				shown = p.paint(cell, shown)
			}
			line.WriteString(shown + blank)
		}
		fmt.Fprintln(&p.Out, strings.TrimRight(line.String(), " "))
	}
}

// StateColumn is the column whose cells have a colour.
const StateColumn = "STATE"

// shrink makes the widest column narrower until all fit into limit, but none below 8.
func shrink(widths []int, limit int) {
	for {
		total, widest := len(columnGap)*(len(widths)-1), 0
		for i, w := range widths {
			total += w
			if w > widths[widest] {
				widest = i
			}
		}
		if total <= limit || widths[widest] <= 8 {
			return
		}
		widths[widest]--
	}
}
