package mesh

import (
	"github.com/serialspan/serialspan/mesh/internal/paths"
	"github.com/serialspan/serialspan/mesh/internal/probe"
)

type (
	// Clock is a reading of a monotonic clock of a member's process; see Config.Clock.
	Clock = probe.Clock
	// Clocks has the latest reading from each member.
	Clocks = paths.Clocks
)
