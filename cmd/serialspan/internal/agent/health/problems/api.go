package problems

import (
	"time"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/mesh/problem"
)

// Details returns problems as the control API has them.
func Details(all []problem.Problem) (details []client.Problem) {
	for _, p := range all {
		d := client.Problem{Code: p.Code, Object: p.Object, Cause: p.Cause, Next: p.Next, Summary: p.Summary(), Affects: p.Affected(), Hides: Details(p.Hides)}
		if !p.Since.IsZero() {
			d.Since = client.Seconds(time.Since(p.Since))
		}
		details = append(details, d)
	}
	return details
}
