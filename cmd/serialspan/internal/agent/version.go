package agent

import (
	"strings"

	"github.com/serialspan/serialspan/mesh/roster"
)

// fitVersion converts the software's version to a form that fits into a node record: at most roster.MaxVersion
// visible ASCII characters. Members of every release refuse a record with any other version text.
//
// A long version is shortened in the middle. Go's pseudo-version for an untagged commit therefore keeps its
// release and its commit: 0.3.1-0.20261229192453-b87831bd5f0c becomes 0.3.1-0.20..b87831bd5f0c.
func fitVersion(version string) string {
	const ellipsis, commitDigits = "..", 12
	visible := strings.Map(func(c rune) rune {
		if c <= ' ' || c > '~' {
			return '_'
		}
		return c
	}, version)
	if len(visible) <= roster.MaxVersion {
		return visible
	}
	return visible[:roster.MaxVersion-len(ellipsis)-commitDigits] + ellipsis + visible[len(visible)-commitDigits:]
}
