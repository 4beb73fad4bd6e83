package health

import (
	"slices"
	"strings"

	"github.com/serialspan/serialspan/cmd/serialspan/internal/agent/consumer/waits"
	"github.com/serialspan/serialspan/mesh/problem"
)

// denialProblems lists the attachments whose programs have been denied access.
func (h *Checker) denialProblems() (all []problem.Problem) {
	for key, denial := range h.config.Consumer.Denials() {
		p := h.explain(waits.Wait{Key: key, Owner: denial.Owner, Cause: denial.Cause})
		p.Object = key.Consumer.String()
		p.Device = key.Device
		p.Affects = key.Consumer.String()
		p.Since = denial.Since
		all = append(all, p)
	}
	slices.SortFunc(all, func(a, b problem.Problem) int { return strings.Compare(a.Object, b.Object) })
	return all
}
