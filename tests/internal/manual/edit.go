package manual

import (
	"fmt"
	"slices"
	"strings"
)

// Comments that tell the reader how to apply a configuration block.
const (
	existingMark = "# existing"
	completeMark = "# a complete file"
)

// EditConfig applies a configuration block to the text of a file, as docs/devices.md tells the reader to.
// A line marked as existing must be in the file, and the lines after it are inserted below it. Lines before the
// first mark are appended. A complete file replaces the text.
//
// It edits text instead of merging YAML, so that a duplicate key or wrong indentation stays in the result.
func EditConfig(file, block string) (string, error) {
	if strings.HasPrefix(block, completeMark) {
		return block, nil
	}

	lines := slices.Collect(strings.Lines(file))
	next := len(lines)
	for line := range strings.Lines(block) {
		if !strings.Contains(line, existingMark) {
			lines = slices.Insert(lines, next, line)
			next++
			continue
		}

		want := withoutComment(line)
		at := slices.IndexFunc(lines, func(have string) bool { return withoutComment(have) == want })
		if at < 0 {
			return "", fmt.Errorf("the line %q is marked as existing, but the file lacks it", want)
		}
		next = at + 1
	}

	return strings.Join(lines, ""), nil
}

func withoutComment(line string) string {
	line, _, _ = strings.Cut(line, "#")
	return strings.TrimRight(line, " \n")
}
