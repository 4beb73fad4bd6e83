package client_test

import (
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/bridge/use"
	"github.com/serialspan/serialspan/mesh/problem"
)

// A program polls a slow unit every 3 s for a minute. Dropped responses are reported every 15 s, with advice that
// suits the kind of program. Nothing is reported if the responses are in time.
func TestPortReportsDroppedResponses(t *testing.T) {
	for _, test := range []struct {
		options client.PortOptions
		reports int
		advice  string
	}{
		{client.PortOptions{}, 4, "PortOptions.AnswerWithin"},
		{client.PortOptions{Kind: "run"}, 4, "--answer-within"},
		{client.PortOptions{Kind: client.KindConsole}, 4, "serialspan attach bus"},
		{client.PortOptions{AnswerWithin: 2 * time.Second}, 0, ""},
	} {
		synctest.Test(t, func(t *testing.T) {
			f := newSlowBus(t)
			defer f.Close()
			var reports []use.Incident
			config := f.Uses(1, 0)
			config.Report = func(i use.Incident) { f.Set(func() { reports = append(reports, i) }) }
			p, err := client.New(client.Config{Sessions: &config}).OpenPort(t.Context(), "bus", test.options)
			if err != nil {
				t.Fatal(err)
			}

			for range 20 {
				_, _ = p.Write(readRegister(7))
				time.Sleep(3 * time.Second)
			}
			p.Close()

			if len(reports) != test.reports {
				t.Errorf("%+v: got the reports %+v, want %d", test.options, reports, test.reports)
			}
			for _, i := range reports {
				if i.ProblemCode() != problem.ModbusAnswerLate || !strings.Contains(i.Text, test.advice) {
					t.Errorf("got the report %+v, want a late response and the advice %q", i, test.advice)
				}
			}
		})
	}
}
