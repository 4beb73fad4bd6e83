package inspect

import (
	"encoding/json"
	"reflect"
	"slices"
	"strings"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/cmd/serialspan/internal/agent/cluster"
	"github.com/serialspan/serialspan/mesh/problem"
	"github.com/serialspan/serialspan/registry/naming"
)

const maxItems = 256 // limit for each list in a response

// response is the wire format. An error is only a code, so that the asking host writes the advice.
type response struct {
	Error     client.Code             `json:"error,omitempty"`
	Starting  bool                    `json:"starting,omitempty"`
	Problems  list[finding]           `json:"problems,omitempty"`
	Notes     list[finding]           `json:"notes,omitempty"`
	Ports     list[client.SerialPort] `json:"ports,omitempty"`
	Truncated bool                    `json:"truncated,omitempty"`
}

// finding is a problem or a note. It has no actions, since those would run on the asking host.
type finding struct {
	Code    problem.Code   `json:"code"`
	Object  string         `json:"object"`
	Cause   string         `json:"cause"`
	Next    string         `json:"next"`
	Summary string         `json:"summary"`
	Since   client.Seconds `json:"since_s"`
	// IsRemoteDevice says that it concerns a device of a third host.
	IsRemoteDevice bool `json:"remote_device,omitempty"`
}

// codesOfOtherHosts are the problems that a host reports about other members.
var codesOfOtherHosts = []problem.Code{
	problem.NodeOffline, problem.NodeNameTwice, problem.PathMissing, problem.RemovalIgnored, problem.DeviceNameTwice,
	problem.AgentStrangeJoins,
}

// advice returns the next step with the name of the host that sent it. It says "on HOST" only if the step has to be
// taken there.
func (f finding) advice(host string) string {
	switch {
	case f.Next == "":
		return ""
	case f.IsRemoteDevice || slices.Contains(codesOfOtherHosts, f.Code):
		return "advice from " + host + ": " + f.Next
	}
	return "on " + host + ": " + f.Next
}

// list decodes only its first maxItems. Otherwise each "{}" could cost a kilobyte of memory.
type list[T any] []T

// UnmarshalJSON implements json.Unmarshaler.
func (l *list[T]) UnmarshalJSON(data []byte) error {
	var items [maxItems]*T
	err := json.Unmarshal(data, &items)
	*l = nil
	for _, item := range items {
		if item != nil {
			*l = append(*l, *item)
		}
	}
	return err
}

func (l list[T]) first(n int) list[T] { return l[:min(n, len(l))] }

// truncate shortens the longest lists until the asking host can read r.
func (r *response) truncate() {
	for n := maxItems; ; n /= 2 {
		r.Truncated = r.Truncated || max(len(r.Problems), len(r.Notes), len(r.Ports)) > n
		r.Problems, r.Notes, r.Ports = r.Problems.first(n), r.Notes.first(n), r.Ports.first(n)
		if data, _ := json.Marshal(r); len(data) < cluster.MaxResponse { // these types can always be encoded
			return
		}
	}
}

// report escapes the text that host sent, and makes all advice name that host.
func (r *response) report(host client.Node) client.HostReport {
	mapStrings(reflect.ValueOf(r).Elem(), naming.Printable)
	details := func(found []finding) (all []client.Problem) {
		for _, f := range found {
			all = append(all, client.Problem{Code: f.Code, Object: f.Object, Cause: f.Cause, Next: f.advice(host.Name), Summary: f.Summary, Since: f.Since})
		}
		return all
	}
	report := client.HostReport{
		Node: host.Name, ID: host.ID, Starting: r.Starting, Truncated: r.Truncated,
		ProblemDetails: details(r.Problems), Notes: details(r.Notes), Ports: r.Ports,
	}
	for _, p := range report.ProblemDetails {
		report.Problems = append(report.Problems, strings.TrimSuffix(p.Summary+"; "+p.Next, "; "))
	}
	for i, port := range report.Ports {
		report.Ports[i].Next = finding{Next: port.Next}.advice(host.Name)
	}
	return report
}

// mapStrings replaces every string in v. It uses reflection so that a port's future fields are covered too.
func mapStrings(v reflect.Value, replace func(string) string) {
	switch v.Kind() {
	case reflect.String:
		v.SetString(replace(v.String()))
	case reflect.Slice:
		for i := range v.Len() {
			mapStrings(v.Index(i), replace)
		}
	case reflect.Struct:
		for _, field := range v.Fields() {
			mapStrings(field, replace)
		}
	}
}
