package health

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/serialspan/serialspan/bridge/client"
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
		if where, isAttachment := strings.CutPrefix(w.Consumer, waits.AttachmentConsumer); isAttachment {
			if missing == nil {
				attachments = h.config.Consumer.AttachmentSet.Places()
				missing, _ = h.config.Consumer.AttachmentSet.CheckMissing()
			}
			isWanted := slices.ContainsFunc(attachments, func(x client.Attachment) bool { return x.Where == where && x.Device == w.Device })
			isMissing := missing[w.Device] != nil && !resolver.IsEarly(missing[w.Device])
			if !isWanted || isMissing {
				continue // AttachmentSet.Problems reports a missing device
			}
			object = w.Consumer
			who = "its program"
		}

		var p problem.Problem
		if _, ok := errors.AsType[*waits.LineError](w.Cause); ok {
			p = problem.Newf(problem.DeviceSpeed, "", "%s uses %q at a different speed: %v; set a speed that the device supports, and use it in all programs that share it", who, w.Device, w.Cause)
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
	case !strings.HasPrefix(w.Consumer, waits.UserConsumer):
		return w.Consumer
	case w.Claim != "":
		return "the pod with claim " + w.Claim
	case w.Kind == string(client.KindConsole):
		return "a console of " + w.Consumer
	}
	return "a program of " + w.Consumer
}

// explain returns the problem of a wait, without its object.
func (h *Checker) explain(w waits.Wait) problem.Problem {
	self := h.mesh.Self()
	if target, ok := errors.AsType[*use.TargetError](w.Cause); ok {
		return resolver.Problem(target.Err, self)
	}

	found, err := h.config.Consumer.Resolver.Resolve(w.Device)
	if away, ok := errors.AsType[*registry.AwayError](err); ok {
		found = away.Device
	}

	p := causeOf(w, h.factsOf(w, found.Device))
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
		narrow: problem.New(problem.PathNarrow, "", h.config.Monitor.Narrow.Cause(w.Owner)),
	}
	if away, ok := errors.AsType[*use.AwayError](w.Cause); ok {
		facts.awayDetail = h.config.Cluster.Entry(w.Owner, away.Device).Device.Detail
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
	node, device := facts.node, facts.device
	if away, ok := errors.AsType[*use.AwayError](w.Cause); ok {
		if device.State == registry.StateInUse && device.User.IsZero() { // a program on the owner opened the port while the session was held
			return closeProblem(node, &session.CloseError{Code: session.CodeOccupied, Text: device.Detail})
		}
		return goneProblem(node, cmp.Or(facts.awayDetail, away.Text)) // prefer the registry, because the session knows only the first reason
	}

	if closed, ok := errors.AsType[*session.CloseError](w.Cause); ok {
		if closed.Code == session.CodeBusy || closed.Code == session.CodeKicked {
			return busyProblem(w, facts, cmp.Or(closed.Text, "busy"))
		}
		return closeProblem(node, closed)
	}

	switch {
	case !facts.narrow.IsZero():
		return facts.narrow
	case errors.Is(w.Cause, waits.ErrTailStuck):
		return problem.Newf(problem.DeviceStuck, "", "the program closed the port, but the device on host %s is not accepting the remaining data; check its flow control and its cable, or discard the data by taking the device: serialspan console %s --take", node, naming.ShellWord(w.Device))
	case errors.Is(w.Cause, waits.ErrStuck):
		return problem.Newf(problem.DeviceStuck, "", "the device on host %s is not accepting data; check its flow control and its cable, or restart it: serialspan replug %s", node, naming.ShellWord(w.Device))
	case errors.Is(w.Cause, session.ErrProtocol):
		return problem.Newf(problem.DeviceSessionFails, "", "the session with host %s is failing: %v; update SerialSpan on both hosts", node, w.Cause)
	case errors.Is(w.Cause, waits.ErrBroken):
		return problem.Newf(problem.PathUnsteady, "", "the connection to host %s keeps dropping; check the network between the two hosts: serialspan doctor", node)
	}
	return problem.Newf(problem.NodeOffline, "", "host %s is not responding; check that it is on, that its agent is running, and that UDP traffic can reach it", node)
}

// busyProblem says which program is using a device, and how both programs can use it. state is the text
// that the owner sent.
func busyProblem(w waits.Wait, facts waitFacts, state string) problem.Problem {
	p := problem.Problem{Code: problem.DeviceBusy, Cause: "another program is using the device: it is " + state, Next: "stop that program"}
	if facts.holder != "" {
		p.Cause = facts.holder + " on this host is using the device"
	}
	if !slices.Contains(radios, facts.device.Kind) {
		p.Next = "attach with --read-only if one program only reads, or set busy: share in the device's rule if both write, or " + p.Next
	}
	if strings.HasPrefix(w.Consumer, waits.AttachmentConsumer) {
		p.Next += ", or run `serialspan attach` for this attachment again with --take"
	}
	return p
}

// radios lists the kinds of devices whose protocols allow only one controlling program, so that programs
// cannot share them.
var radios = []string{"zwave", "zigbee", "thread"}

// closeProblem explains why the owner has ended or refused a session.
func closeProblem(node string, closed *session.CloseError) problem.Problem {
	switch closed.Code {
	case session.CodeOccupied:
		return problem.Newf(problem.DeviceOccupied, "", "on host %s, %s; stop that program there", node, closed.Text)
	case session.CodeGone:
		return goneProblem(node, closed.Text)
	case session.CodeRefused:
		return problem.Newf(problem.DeviceRefused, "", "host %s denied access: %s", node, closed.Text).OrNext("check allow in the device's rule there")
	case session.CodeFull:
		return problem.Newf(problem.DeviceBusy, "", "host %s has too many sessions: %s; close some of them (`serialspan sessions` on that host lists them)", node, closed.Text)
	case session.CodeRemoved:
		return problem.Newf(problem.DeviceRefused, "", "host %s or this one was removed from the cluster; plug the device into a member, or join the cluster with a new identity", node)
	case session.CodeProtocol:
		return problem.Newf(problem.DeviceSessionFails, "", "host %s does not understand the session: %s; update SerialSpan on both hosts", node, closed.Text)
	}
	return problem.Newf(problem.DeviceSessionFails, "", "host %s ended the session: %s; run `serialspan status` there", node, strings.TrimSuffix(closed.Code.Error()+": "+closed.Text, ": "))
}

// goneProblem explains why the owner has no port for a device. The parameter why is the text that the
// owner sent.
func goneProblem(node, why string) problem.Problem {
	if resolver.AwayCode(why) == problem.DeviceUnplugged {
		return problem.Newf(problem.DeviceUnplugged, "", "it is unplugged from host %s; plug it in there, or into any other host", node)
	}
	if why == publish.DetailConsole {
		return problem.Newf(problem.DeviceUnusable, "", "host %s cannot use it: %s; on %[1]s: %[3]s", node, causeConsole, nextConsole)
	}
	return problem.Newf(problem.DeviceUnusable, "", "host %s cannot use it: %s", node, why).OrNext("check the device and its cable there")
}
