package control

import (
	"encoding/json"
	"net/http"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/bridge/use"
	"github.com/serialspan/serialspan/mesh/problem"
	"github.com/serialspan/serialspan/registry/naming"
)

// events serves the events of all devices, or of one device. With watch=1 it streams them, and sends each
// event once.
func (s *server) events(w http.ResponseWriter, r *http.Request) {
	next := client.EventsAnswer{API: client.Version, Events: nonNil(s.config.Agent.Events(0))}
	last := uint64(0) // number of the last event that was sent
	if n := len(next.Events); n > 0 {
		last = next.Events[n-1].Number
	}

	host := "" // value for Event.Host of new events; set only for a single device
	isWanted := func(client.Event) bool { return true }
	if device := r.URL.Query().Get("device"); device != "" {
		report, err := s.config.Agent.Timeline(r.Context(), device)
		if err != nil {
			refuse(w, err)
			return
		}
		next.Events = nonNil(report.Events)
		next.Note = report.Note
		isWanted = report.IsAbout
		if r.URL.Query().Get("watch") == "1" {
			host = s.config.Agent.Status().Node
		}
	}

	switch r.URL.Query().Get("watch") {
	case "", "0":
		answer(w, next)
	case "1":
		s.watch(w, r, func() any {
			now := next
			next.Events = nil
			next.Note = ""
			for _, e := range s.config.Agent.Events(last) {
				last = e.Number
				if isWanted(e) {
					e.Host = host
					now.Events = append(now.Events, e)
				}
			}
			if len(now.Events) == 0 {
				return nil
			}
			return now
		})
	default:
		refuse(w, client.Errorf(client.Invalid, "write ?watch=1", "list events: watch must be 0 or 1"))
	}
}

// addIncident records an incident that a program reports about its session. It ignores unknown keys from
// later versions, because the incident's text contains all the information.
func (s *server) addIncident(w http.ResponseWriter, r *http.Request) {
	var i struct {
		use.Incident
		Problem problem.Code `json:"problem"`
	}
	if err := json.NewDecoder(r.Body).Decode(&i); err != nil {
		refuse(w, client.Errorf(client.Invalid, "", "read incident: %v", err))
		return
	}
	isKnown := i.Kind.IsKnown() || isStranded(i.Problem)
	if !isKnown || i.Device == "" || i.Text == "" {
		refuse(w, client.Errorf(client.Invalid, adviceIfOlder, "add incident: a device, a text and a known kind are required"))
		return
	}
	if err := naming.Check(i.Device); err != nil { // the device name starts the event's text, ahead of the user's name
		refuse(w, client.Errorf(client.Invalid, "", "add incident: device: %v", err))
		return
	}

	switch {
	case isStranded(i.Problem) && !i.Wrong:
		s.config.Programs.reported.withdraw(CallerOf(r.Context()), i.Problem, i.Incident)
	case isProgramProblem(i.Problem):
		s.config.Programs.reported.add(CallerOf(r.Context()), i.Problem, i.Incident) // a problem gets its own events
	default:
		s.config.Agent.AddIncident(r.Context(), i.Incident)
	}
	answer(w, client.SignalAnswer{API: client.Version})
}
