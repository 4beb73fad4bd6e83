package output

import (
	"fmt"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/serialspan/serialspan/registry/naming"
)

// columnGap is the space between two columns.
const columnGap = "  "

// Table is a table for people. If the terminal is too narrow, optional columns are left out, and
// then the widest columns are cut. Output to a pipe is always complete.
type Table struct {
	Header []string
	// Optional lists the columns of Header that may be left out, in the order in which they are dropped.
	Optional []string
	rows     [][]string
}

// Add adds a row, with a cell for each column of Header.
func (t *Table) Add(cells ...string) { t.rows = append(t.rows, cells) }

// Write adds the table to a page. States have a colour there.
func (t *Table) Write(p *Page) {
	all := [][]string{slices.Clone(t.Header)}
	for _, row := range t.rows {
		all = append(all, slices.Clone(row))
	}

	widths := make([]int, len(t.Header))
	for _, row := range all {
		for i, cell := range row {
			widths[i] = max(widths[i], utf8.RuneCountInString(naming.Printable(cell)))
		}
	}

	hidden := t.hidden(widths, p.Columns)
	for _, name := range hidden {
		i := slices.Index(all[0], name)
		widths = slices.Delete(widths, i, i+1)
		for n := range all {
			all[n] = slices.Delete(all[n], i, i+1)
		}
	}
	if len(hidden) > 0 {
		p.Note("widen the terminal or pipe the output to see %s", strings.Join(hidden, ", "))
	}
	if p.Columns > 0 {
		shrink(widths, p.Columns)
	}

	for n, row := range all {
		var line strings.Builder
		for i, cell := range row {
			shown := Cut(naming.Printable(cell), widths[i])
			blank := strings.Repeat(" ", widths[i]-utf8.RuneCountInString(shown)) + columnGap
			if n > 0 && all[0][i] == StateColumn {
				shown = p.paint(cell, shown)
			}
			line.WriteString(shown + blank)
		}
		fmt.Fprintln(&p.Out, strings.TrimRight(line.String(), " "))
	}
}

// hidden returns the optional columns that do not fit into limit. A limit of 0 means that all columns fit.
func (t *Table) hidden(widths []int, limit int) (names []string) {
	free := limit - tableWidth(widths)
	room := func(name string) int { return widths[slices.Index(t.Header, name)] + len(columnGap) }
	for _, name := range t.Optional {
		if limit > 0 && free < 0 && slices.Contains(t.Header, name) {
			names = append(names, name)
			free += room(name)
		}
	}
	for i := len(names) - 1; i >= 0; i-- { // hiding a wide column may have made room for narrow ones
		if room(names[i]) <= free {
			free -= room(names[i])
			names = slices.Delete(names, i, i+1)
		}
	}
	return names
}

// StateColumn is the header of the column whose cells are coloured.
const StateColumn = "STATE"

// tableWidth returns the width of a table with these columns.
func tableWidth(widths []int) int {
	sum := len(columnGap) * (len(widths) - 1)
	for _, w := range widths {
		sum += w
	}
	return sum
}

// shrink repeatedly narrows the widest column until the table fits into limit. It narrows no column below 8
// characters.
func shrink(widths []int, limit int) {
	for tableWidth(widths) > limit && slices.Max(widths) > 8 {
		widths[slices.Index(widths, slices.Max(widths))]--
	}
}
