package serialhost

import (
	"cmp"
	"fmt"
	"reflect"
	"regexp"
	"slices"
	"strings"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/bridge/profile"
	"github.com/serialspan/serialspan/cmd/serialspan-kube/internal/serialdevice"
)

// The limits of a SerialHost, which every node keeps in memory.
const (
	maxPrevious = 8
	maxListed   = 64 // problems of the agent, and ports
)

// duration matches a measured time in a problem's cause, such as "12s", "1m30s" or "3 min".
const duration = `(?:[0-9.]+ ?(?:ms|s|min|m|h|d)\b|(?:[0-9.]+[dhms]){2,})`

var (
	// age matches how long a problem has lasted. A SerialHost omits it, because it would be out of date at once.
	age = regexp.MustCompile(` for (?:more than )?` + duration)
	// measurement matches the other parts of a cause that change while the problem lasts.
	measurement = regexp.MustCompile(duration + `|\b[0-9]+\b`)
)

// statusOf returns the status of a SerialHost. agent is nil if none is running. last is the previous status.
func statusOf(agent *client.StatusAnswer, last serialdevice.HostStatus) serialdevice.HostStatus {
	if agent == nil {
		s := serialdevice.HostStatus{NodeID: last.NodeID, PreviousNodeIDs: last.PreviousNodeIDs, Version: last.Version}
		const message = "the agent is not running; check its pod, or its service on the node"
		return withProblems(s, serialdevice.HostProblem{Code: serialdevice.CodeNoAgent, Message: message})
	}

	s := serialdevice.HostStatus{NodeID: agent.ID.String(), PreviousNodeIDs: previousIDs(agent, last), Version: agent.Version, Members: int64(agent.Members)}
	for _, p := range agent.Ports {
		if p.CanBePublished() && len(s.Unpublished) < maxListed {
			match := profile.MatchOf(p.Candidate, !p.Hardware.HasOwnSerial() || hasTwin(p, agent.Ports))
			s.Unpublished = append(s.Unpublished, serialdevice.HostPort{Match: match.YAML(), Product: p.Product, Reason: p.Why})
		}
	}

	var problems []serialdevice.HostProblem
	for _, p := range agent.ProblemDetails[:min(len(agent.ProblemDetails), maxListed)] {
		message := strings.TrimPrefix(p.Object+": "+age.ReplaceAllString(p.Cause, ""), ": ")
		if p.Next != "" {
			message += "; " + p.Next
		}
		problems = append(problems, serialdevice.HostProblem{Code: string(p.Code), Device: serialdevice.DeviceOfSource(p.Object), Message: message})
	}
	return withProblems(s, problems...)
}

// hasTwin reports whether a stick in a different USB port has the same serial number as p.
func hasTwin(p client.SerialPort, all []client.SerialPort) bool {
	return slices.ContainsFunc(all, func(other client.SerialPort) bool {
		return other.Hardware.Port != p.Hardware.Port && other.Hardware.IsSameStick(p.Hardware)
	})
}

// previousIDs returns the identities that this Node had before. If the Node was deleted, its SerialHost went with it.
// An offline member then counts if it had this host's name and published declared devices.
func previousIDs(agent *client.StatusAnswer, last serialdevice.HostStatus) (previous []string) {
	var all []string
	for _, d := range agent.Devices {
		isOffline := func(n client.Node) bool { return n.ID == d.NodeID && n.State != client.NodeAlive }
		if d.IsDeclared && d.Node == agent.Node && slices.ContainsFunc(agent.Nodes, isOffline) {
			all = append(all, d.NodeID.String())
		}
	}

	for _, id := range slices.Concat([]string{last.NodeID}, last.PreviousNodeIDs, all) {
		isNew := id != "" && id != agent.ID.String() && !slices.Contains(previous, id)
		if isNew && len(previous) < maxPrevious {
			previous = append(previous, id)
		}
	}
	return previous
}

// withProblems returns s with more problems. They are sorted, since the agent's order changes with their ages.
func withProblems(s serialdevice.HostStatus, more ...serialdevice.HostProblem) serialdevice.HostStatus {
	s.Problems = slices.Concat(s.Problems, more)
	slices.SortStableFunc(s.Problems, func(a, b serialdevice.HostProblem) int {
		return cmp.Or(cmp.Compare(a.Code, b.Code), cmp.Compare(a.Message, b.Message))
	})

	var codes []string
	for _, p := range s.Problems {
		codes = append(codes, p.Code)
	}
	s.Codes = strings.Join(slices.Compact(codes), ",")
	return s
}

func notDeclared(version string, err error) serialdevice.HostProblem {
	return serialdevice.HostProblem{
		Code:    serialdevice.CodeNotDeclared,
		Message: fmt.Sprintf("the agent, version %s, has not accepted its declared devices: %v", version, err),
	}
}

// refusedPods returns a problem for each held device whose allow list lacks the member nodeID.
func refusedPods(held []string, devices []serialdevice.SerialDevice, nodeID string, hosts serialdevice.Hosts) (all []serialdevice.HostProblem) {
	for _, d := range devices {
		if slices.Contains(held, d.Name) && !d.Allows(nodeID, hosts) {
			all = append(all, serialdevice.HostProblem{
				Code: serialdevice.CodePodNotAllowed, Device: d.Name,
				Message: "a pod has device " + d.Name + ", but spec.rule.allow lacks this node; add the node, or delete the pod",
			})
		}
	}
	return all
}

// isSame reports whether a and b differ at most in measurements, such as the counters in a problem's cause. Those would
// make an idle cluster write to etcd every second. The problems of a rule have none, and are compared exactly.
func isSame(a, b serialdevice.HostStatus) bool {
	withoutMeasurements := func(s serialdevice.HostStatus) serialdevice.HostStatus {
		s.Problems = append([]serialdevice.HostProblem(nil), s.Problems...)
		for i, p := range s.Problems {
			if p.Device == "" {
				s.Problems[i].Message = measurement.ReplaceAllString(p.Message, "")
			}
		}
		return s
	}
	return reflect.DeepEqual(withoutMeasurements(a), withoutMeasurements(b))
}
