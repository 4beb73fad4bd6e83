package view

import (
	"fmt"
	"time"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/cmd/serialspan/internal/cli/output"
)

// Sessions adds the table of the sessions.
func Sessions(p *output.Page, answer client.SessionsAnswer) {
	if len(answer.Sessions) == 0 {
		p.Note("no sessions on this host")
	}
	t := output.Table{Header: []string{"ID", "DEVICE", "ROLE", "PEER", output.StateColumn, "SINCE", "SENT", "RECEIVED", "RTT", "RESUMED", "GAPS"}}
	t.Optional = []string{"ID", "RESUMED", "RTT", "SENT", "RECEIVED", "SINCE"}
	for _, s := range answer.Sessions {
		resumed, lost := fmt.Sprint(s.Resumed), gaps(s.Gaps, s.Lost)
		if s.Role == "consumer" && s.User != "" { // only the program and the owner count resumes and gaps
			resumed, lost = "-", "-"
		}
		t.Add(output.Cut(s.ID, 8), s.Device, s.Role, s.Peer, s.State, output.Since(time.Duration(s.Since)),
			output.Size(s.Sent), output.Size(s.Received), rtt(s.RTT), resumed, lost)
	}
	t.Write(p)
}

// rtt formats a round-trip time that is given in milliseconds.
func rtt(ms float64) string {
	if ms <= 0 {
		return "-"
	}
	return fmt.Sprintf("%.1fms", ms)
}

// gaps formats the number of gaps, and the upper bound of the bytes lost.
func gaps(n int, lost uint64) string {
	if n == 0 {
		return "0"
	}
	if lost == 0 { // gaps of unknown size do not count towards lost
		return fmt.Sprintf("%d (size unknown)", n)
	}
	return fmt.Sprintf("%d (%s)", n, output.Size(lost))
}
