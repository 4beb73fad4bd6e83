package health

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/bridge/profile"
	"github.com/serialspan/serialspan/bridge/publish"
	"github.com/serialspan/serialspan/bridge/session"
	"github.com/serialspan/serialspan/bridge/use"
	"github.com/serialspan/serialspan/cmd/serialspan/internal/agent/consumer/resolver"
	"github.com/serialspan/serialspan/cmd/serialspan/internal/agent/consumer/waits"
	"github.com/serialspan/serialspan/mesh/problem"
	"github.com/serialspan/serialspan/registry"
	"github.com/serialspan/serialspan/registry/naming"
)

// WaitProblems lists the programs whose bytes have not flowed for waits.Limit.
func (h *Checker) WaitProblems(waiting []waits.Wait) []problem.Problem {
	var all []problem.Problem
	var attachments []client.Attachment
	var missing map[string]error
	for _, w := range waiting {
		if !w.IsProblem {
			continue
		}

		object := "program"
		who := programName(w)
		affects := programName(w)
		if w.Consumer.Kind == waits.AttachmentConsumer {
			if missing == nil {
				attachments = h.config.Consumer.AttachmentSet.Places()
				missing, _ = h.config.Consumer.AttachmentSet.CheckMissing()
			}
			isWanted := slices.ContainsFunc(attachments, func(x client.Attachment) bool { return x.Where == w.Consumer.ID && x.Device == w.Device })
			isMissing := missing[w.Device] != nil && !resolver.IsEarly(missing[w.Device])
			if !isWanted || isMissing {
				continue // AttachmentSet.Problems reports a missing device
			}
			object = w.Consumer.String()
			who = "its program"
		}

		var p problem.Problem
		if _, ok := errors.AsType[*waits.LineError](w.Cause); ok {
			p = problem.Problem{
				Code:  problem.DeviceSpeed,
				Cause: fmt.Sprintf("%s uses %q at a different speed: %v", who, w.Device, w.Cause),
				Next:  "set a speed that the device supports, and use it in all programs that share it",
			}
		} else {
			p = h.explain(w)
			p.Cause = fmt.Sprintf("%s has waited %v for %q: %s", who, w.For.Round(time.Second), w.Device, p.Cause)
		}

		p.Object = object
		p.Device = w.Device
		p.Affects = affects
		p.Since = time.Now().Add(-w.For)
		all = append(all, p)
	}
	return all
}

// programName names a consumer, for use in a message.
func programName(w waits.Wait) string {
	switch {
	case w.Consumer.Kind != waits.UserConsumer:
		return w.Consumer.String()
	case w.Claim != "":
		return "the pod with claim " + w.Claim
	case w.Kind == string(client.KindConsole):
		return "a console of " + w.Consumer.String()
	}
	return "a program of " + w.Consumer.String()
}

// explain returns the problem of a wait, without its object.
func (h *Checker) explain(w waits.Wait) problem.Problem {
	self := h.mesh.Self()
	if why := use.ReasonOf(w.Cause); why.Kind == use.ReasonLookup {
		return resolver.Problem(why.Err, self)
	}

	found, err := h.config.Consumer.Resolver.Resolve(w.Device)
	away, isAway := errors.AsType[*registry.AwayError](err)
	if isAway {
		found = away.Device
	}

	p := causeOf(w, h.factsOf(w, found.Device))
	if isAway && found.OwnerAlive && p.Code == problem.DeviceUnplugged && registry.IsUnplugged(found.Device.Detail) {
		p.Next = away.Advice() // only the registry knows where else the stick works
	}
	device := resolver.Subject(w.Owner, cmp.Or(found.Device.Name, w.Device), self)
	switch p.Code {
	case problem.NodeOffline, problem.PathNarrow:
		return p.About(problem.OfNode(w.Owner))
	case problem.PathUnsteady:
		return p.About("connection to " + problem.OfNode(w.Owner)).HiddenBy(problem.OfNode(w.Owner))
	case problem.DeviceBusy, problem.DeviceRefused: // others can use the device
		return p.About(problem.Subject(p.Code) + " " + device).HiddenBy(problem.OfNode(w.Owner))
	}
	return p.About(device).HiddenBy(problem.OfNode(w.Owner))
}

// waitFacts holds what the agent knows about a wait, besides its cause.
type waitFacts struct {
	node       string // the owner's name
	device     registry.Device
	awayDetail string          // the registry's Detail of a device that went away during its session
	narrow     problem.Problem // zero unless the path to the owner loses large datagrams
	holder     string          // the program on this host that is using the device, if any
}

func (h *Checker) factsOf(w waits.Wait, device registry.Device) waitFacts {
	facts := waitFacts{
		node:   cmp.Or(h.config.Cluster.NameOf(w.Owner), "of the device"),
		device: device,
		narrow: h.config.Monitor.Narrow.Problem(w.Owner),
	}
	if why := use.ReasonOf(w.Cause); why.Kind == use.ReasonAway {
		facts.awayDetail = h.config.Cluster.Entry(w.Owner, why.Device).Device.Detail
	}
	if isHeldByOthers(w.Cause) {
		if holder, ok := h.config.Consumer.Waits.Holder(waits.Device{Owner: w.Owner, Name: device.Name}, w.Key); ok {
			facts.holder = programName(holder)
		}
	}
	return facts
}

// causeOf returns the code, the cause and the next step of a wait for a device that was found.
func causeOf(w waits.Wait, facts waitFacts) problem.Problem {
	node, why := facts.node, use.ReasonOf(w.Cause)
	isOccupied := facts.device.State == registry.StateInUse && facts.device.User.IsZero()

	switch {
	case why.Kind == use.ReasonAway && isOccupied: // a program on the owner opened the port while the session was held
		return closeProblem(node, expectedRefusal(session.CodeOccupied, facts.device.Detail))
	case why.Kind == use.ReasonAway: // prefer the registry, because the session knows only the first reason
		return goneProblem(node, cmp.Or(registry.Detail(facts.awayDetail), why.Detail))
	case why.Kind == use.ReasonClosed && (why.Code == session.CodeBusy || why.Code == session.CodeKicked):
		return busyProblem(w, facts, cmp.Or(string(why.Detail), "busy"))
	case why.Kind == use.ReasonClosed:
		return closeProblem(node, why)
	case !facts.narrow.IsZero():
		return facts.narrow
	case errors.Is(w.Cause, waits.ErrTailStuck):
		return problem.Problem{
			Code:  problem.DeviceStuck,
			Cause: fmt.Sprintf("the program closed the port, but the device on host %s is not accepting the remaining data", node),
			Next: fmt.Sprintf("check its flow control and its cable, or discard the data by taking the device: serialspan console %s --take",
				naming.ShellWord(w.Device)),
		}
	case errors.Is(w.Cause, waits.ErrStuck):
		return problem.Problem{
			Code:  problem.DeviceStuck,
			Cause: fmt.Sprintf("the device on host %s is not accepting data", node),
			Next:  "check its flow control and its cable, or restart it: serialspan replug " + naming.ShellWord(w.Device),
		}
	case why.Kind == use.ReasonProtocol:
		return problem.Problem{
			Code:  problem.DeviceSessionFails,
			Cause: fmt.Sprintf("the session with host %s is failing: %v", node, w.Cause),
			Next:  "update SerialSpan on both hosts",
		}
	case errors.Is(w.Cause, waits.ErrBroken):
		return problem.Problem{
			Code:  problem.PathUnsteady,
			Cause: fmt.Sprintf("the connection to host %s keeps dropping", node),
			Next:  "check the network between the two hosts: serialspan doctor",
		}
	}
	return problem.Problem{
		Code:  problem.NodeOffline,
		Cause: fmt.Sprintf("host %s is not responding", node),
		Next:  "check that it is on, that its agent is running, and that UDP traffic can reach it",
	}
}

// busyProblem says which program is using a device, and how both programs can use it. state is the text
// that the owner sent.
func busyProblem(w waits.Wait, facts waitFacts, state string) problem.Problem {
	p := problem.Problem{Code: problem.DeviceBusy, Cause: "another program is using the device: it is " + state, Next: "stop that program"}
	if facts.holder != "" {
		p.Cause = facts.holder + " on this host is using the device"
	}
	if traits := profile.TraitsOf(facts.device.Kind); traits.IsPrinter {
		p.Next = "wait for the end of its job, or " + p.Next
	} else if !traits.IsRadio {
		p.Next = "attach with --read-only if one program only reads, or set busy: share in the device's rule if both write, or " + p.Next
	}
	if w.Consumer.Kind == waits.AttachmentConsumer {
		p.Next += ", or run `serialspan attach` for this attachment again with --take"
	}
	return p
}

// closeProblem explains why the owner has ended or refused a session.
func closeProblem(node string, why use.Reason) problem.Problem {
	switch why.Code {
	case session.CodeOccupied:
		return problem.Problem{
			Code:  problem.DeviceOccupied,
			Cause: fmt.Sprintf("on host %s, %s", node, why.Detail),
			Next:  "stop that program there",
		}
	case session.CodeGone:
		return goneProblem(node, why.Detail)
	case session.CodeRefused:
		cause, next := why.Detail.Split()
		return problem.Problem{
			Code:  problem.DeviceRefused,
			Cause: fmt.Sprintf("host %s denied access: %s", node, cause),
			Next:  cmp.Or(next, "check allow in the device's rule there"),
		}
	case session.CodeFull:
		return problem.Problem{
			Code:  problem.DeviceBusy,
			Cause: fmt.Sprintf("host %s has too many sessions: %s", node, why.Detail),
			Next:  "close some of them (`serialspan sessions` on that host lists them)",
		}
	case session.CodeRemoved:
		return problem.Problem{
			Code:  problem.DeviceRefused,
			Cause: fmt.Sprintf("host %s or this one was removed from the cluster", node),
			Next:  "plug the device into a member, or join the cluster with a new identity",
		}
	case session.CodeProtocol:
		return problem.Problem{
			Code:  problem.DeviceSessionFails,
			Cause: fmt.Sprintf("host %s does not understand the session: %s", node, why.Detail),
			Next:  "update SerialSpan on both hosts",
		}
	}
	return problem.Problem{
		Code:  problem.DeviceSessionFails,
		Cause: fmt.Sprintf("host %s ended the session: %s", node, why.WithDetail(why.Code.Error())),
		Next:  "run `serialspan status` there",
	}
}

// goneProblem explains why the owner has no port for a device. The parameter why is the text that the
// owner sent.
func goneProblem(node string, why registry.Detail) problem.Problem {
	if registry.IsUnplugged(string(why)) {
		return problem.Problem{
			Code:  problem.DeviceUnplugged,
			Cause: "it is unplugged from host " + node,
			Next:  "plug it in there",
		}
	}
	if string(why) == publish.DetailConsole {
		return problem.Problem{
			Code:  problem.DeviceUnusable,
			Cause: fmt.Sprintf("host %s cannot use it: %s", node, causeConsole),
			Next:  fmt.Sprintf("on %s: %s", node, nextConsole),
		}
	}
	cause, next := why.Split()
	return problem.Problem{
		Code:  problem.DeviceUnusable,
		Cause: fmt.Sprintf("host %s cannot use it: %s", node, cause),
		Next:  cmp.Or(next, "check the device and its cable there"),
	}
}
