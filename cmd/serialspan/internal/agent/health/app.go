package health

import (
	"slices"
	"strings"

	"github.com/serialspan/serialspan/cmd/serialspan/internal/agent/reachability"
	"github.com/serialspan/serialspan/mesh/problem"
)

// appButtons lists the web UI's button for each kind of problem.Action. Removal is permanent, so it is last.
var appButtons = []struct{ kind, label string }{{"accept-board", "Accept this board"}, {"accept", "Use this stick"}, {"remove-node", "Remove host"}}

// withAppAdvice adds options and buttons to a problem's advice, because the Home Assistant app has no shell.
func withAppAdvice(p problem.Problem) problem.Problem {
	p.Next = reachability.AdviceForApp(p.Next)
	for _, key := range []string{"cluster.join", "cluster.admins", "cluster.nodes", "node.name", "devices.default_allow", "esphome.devices"} {
		option := strings.NewReplacer(key, key+" (app option "+strings.Replace(key, ".", "_", 1)+")")
		p.Cause = option.Replace(p.Cause)
		p.Next = option.Replace(p.Next)
	}
	if p.Code == problem.DeviceReplaced {
		p.Next = "(for an adapter on this host, add the right serial to its match in the app option devices_rules) " + p.Next
	}

	var buttons []string
	for _, button := range appButtons {
		if slices.ContainsFunc(p.Actions, func(a problem.Action) bool { return a.Kind == button.kind }) {
			buttons = append(buttons, `"`+button.label+`"`)
		}
	}
	if p.Code == problem.DeviceWeakened {
		buttons = []string{`"Keep these settings"`}
	}
	if p.Code == problem.DeviceSilent || p.Code == problem.DeviceStuck || p.Code == problem.ESPHomeNoZWave {
		buttons = append(buttons, `"Replug", unless the stick is plugged into this host`)
	}
	if p.Code == problem.DeviceNotFound || p.Code == problem.AttachmentFailed {
		buttons = append(buttons, `"Attach" and "Detach", except for entries of the app's options`)
	}
	if len(buttons) > 0 { // put the buttons first, because the log truncates long advice
		p.Next = "(after sign-in, the web UI offers " + strings.Join(buttons, " and ") + ") " + p.Next
	}
	return p
}
