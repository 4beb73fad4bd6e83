package agent

import (
	"strings"

	"github.com/serialspan/serialspan/mesh/roster"
)

// fitVersion returns a form of the software's version that a node record can carry: at most
// roster.MaxVersion visible ASCII characters. Members of every release refuse a record with another text.
//
// A long version loses its middle. Go's version of a commit without a tag keeps its release and its commit:
// 0.3.1-0.20261229192453-b87831bd5f0c becomes 0.3.1-0.20..b87831bd5f0c.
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
