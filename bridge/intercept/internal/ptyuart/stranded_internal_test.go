package ptyuart

import (
	"context"
	"fmt"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/serialspan/serialspan/bridge/use"
	"github.com/serialspan/serialspan/mesh/problem"
)

func TestStrandedReports(t *testing.T) {
	const end = 70 // all times are in seconds since the new terminal was created
	for _, test := range []struct {
		name             string
		recovers         int
		awayFrom, awayTo int
		want             []string
		wantNotes        int
	}{
		{name: "stays stranded", recovers: end + 1, want: []string{"20 report", "40 report", "60 report", "70 withdraw"}, wantNotes: 1},
		{name: "recovers late", recovers: 30, want: []string{"20 report", "30 withdraw"}, wantNotes: 1},
		{name: "recovers at once", recovers: 1},
		{name: "recovers just in time", recovers: 20},
		{name: "the device leaves again", recovers: end + 1, awayFrom: 10, awayTo: end + 1},
		{name: "the time starts again after a second outage", recovers: 45, awayFrom: 10, awayTo: 15, want: []string{"34 report", "45 withdraw"}, wantNotes: 1},
	} {
		t.Run(test.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				began := time.Now()
				now := func() int { return int(time.Since(began) / time.Second) }

				var got []string
				notes := 0
				r := strandedReporter{next: "restart it", note: func(error) { notes++ }}
				r.isBack = func() bool { return now() < test.awayFrom || now() >= test.awayTo }
				r.find = func() problem.Problem {
					if now() >= test.recovers {
						return problem.Problem{}
					}
					return problem.Problem{Code: problem.AttachmentHungUp, Cause: "it still holds the port"}
				}
				r.report = func(i use.Incident) {
					got = append(got, fmt.Sprint(now(), map[bool]string{true: " report", false: " withdraw"}[i.Wrong]))
				}

				ctx, cancel := context.WithTimeout(t.Context(), end*time.Second+time.Millisecond)
				defer cancel()
				r.run(ctx)
				if !slices.Equal(got, test.want) || notes != test.wantNotes {
					t.Errorf("got %q and %d notes, want %q and %d", got, notes, test.want, test.wantNotes)
				}
			})
		})
	}
}
