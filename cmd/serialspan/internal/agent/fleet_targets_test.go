package agent_test

import (
	"testing"
	"testing/synctest"

	"github.com/serialspan/serialspan/tests/seeds"
)

// fleetTargets holds the upper limits for a fleet with a hub, in the units that measureAll reports.
var fleetTargets = map[string]float64{
	"idle":                    150,
	"metered_per_day":         6e6,
	"polling":                 150,
	"polling_metered_per_day": 7e6,
	"flapping":                150e3,
	"offline":                 60,
	"restart":                 120e3,
	"restart_back":            60,
	"slow_restart_back":       60,
	"slow_crash_back":         60,
}

// A small fleet with a hub must meet the targets for idle traffic and for a hub restart.
func TestFleetTargets(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newMeasuredFleet(t, seeds.One(t), 5, hostSpec{isHub: true})
		idle := f.measureIdle()
		bytes, back := f.measureRestart(f.server.shutDown)
		for measure, value := range map[string]float64{"idle": idle, "restart": bytes, "restart_back": back.Seconds()} {
			if value > fleetTargets[measure] {
				t.Errorf("%s is %.0f, above its target of %.0f", measure, value, fleetTargets[measure])
			}
		}
	})
}

// TestFleetTargetsAtFullSize checks all targets. With an even seed, every pair of sites connects once before the
// measurements start.
func TestFleetTargetsAtFullSize(t *testing.T) {
	for seed := range seeds.Few(t, 2) {
		synctest.Test(t, func(t *testing.T) {
			f := newMeasuredFleet(t, seed, 12, hostSpec{isHub: true})
			if seed%2 == 0 {
				f.meet()
				f.settle()
			}

			checked := 0
			f.measureAll(func(figure fleetFigure) {
				t.Logf("seed %d: %s is %.0f %s", seed, figure.Measure, figure.Value, figure.Unit)
				target, hasTarget := fleetTargets[figure.Measure]
				if !hasTarget {
					return
				}
				checked++
				if figure.Value > target {
					t.Errorf("%s is %.0f %s, want at most %.0f", figure.Measure, figure.Value, figure.Unit, target)
				}
			})

			if checked != len(fleetTargets) {
				t.Errorf("only %d of %d targets were measured", checked, len(fleetTargets))
			}
		})
	}
}
