package attachments

import (
	"time"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/bridge/use"
)

// listedID returns the ID that List returns. One that is not made needs an ID of its own: the
// attacher makes IDs from the place, which may belong to another attachment.
func (w *wanted) listedID() string {
	switch {
	case w.id != "":
		return w.id
	case w.origin == client.OriginFile:
		return w.key
	}
	return "failed:" + w.spec.Where()
}

// List returns all attachments, with those that cannot be made.
func (s *Set) List() []client.Attachment {
	s.mu.Lock()
	defer s.mu.Unlock()
	made := map[string]client.Attachment{}
	for _, status := range s.attacher.Statuses() {
		made[status.ID] = attachment(status)
	}
	var all []client.Attachment
	for _, w := range s.all {
		if w.off {
			continue
		}
		a, ok := made[w.id]
		if !ok {
			a = w.failed()
		}
		a.Origin, a.ReadOnly = w.origin, w.spec.ReadOnly
		all = append(all, a)
	}
	return all
}

// status returns the status of one attachment.
func (s *Set) status(w *wanted) client.Attachment {
	status, ok := s.attacher.Status(w.id)
	if !ok {
		return w.failed()
	}
	a := attachment(status)
	a.Origin, a.ReadOnly = w.origin, w.spec.ReadOnly
	return a
}

func attachment(s use.Status) client.Attachment {
	out := client.Attachment{
		ID: s.ID, Device: s.Device, Kind: client.Kind(s.Kind), Where: s.Where, State: client.AttachmentState(s.State.String()),
		Since: client.Seconds(s.Age), Sent: s.Sent, Received: s.Received,
		Resumed: s.Resumed, Gaps: s.Gaps, Lost: s.Lost, RTT: float64(s.RoundTrip) / float64(time.Millisecond), Users: s.Users,
		Assist: s.Assist.String(), AssistReason: s.AssistReason, Refusals: s.Refusals, Clients: s.Clients, ClientsDropped: s.ClientsDropped,
	}
	if s.Modbus != (use.ModbusCounts{}) {
		out.Modbus = new(client.ModbusRequests(s.Modbus))
	}
	if s.IsStarting {
		out.State = client.AttachmentWaiting
	}
	if !s.Line.IsZero() {
		out.Line = s.Line.String()
	}
	if s.Err != nil {
		out.Error = s.Err.Error()
	}
	return out
}

func (w *wanted) failed() client.Attachment {
	a := client.Attachment{
		ID: w.listedID(), Device: w.spec.Device, Kind: w.spec.Kind(), Where: w.spec.Where(), State: client.AttachmentFailed, Origin: w.origin,
	}
	if w.err != nil {
		a.Error = w.err.Error()
	}
	return a
}
