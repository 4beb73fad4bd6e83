package esphome

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/mesh"
	"github.com/serialspan/serialspan/mesh/identity"
)

func TestMeteredMemberIsAskedRarely(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var answers meteredCache
		shed, own, began := mesh.Member{ID: identity.NodeID{1}, State: mesh.Alive, Metered: true}, []string{"lock"}, time.Now()
		isOffering := false

		// questions runs polling rounds for the given duration, and returns the number of requests sent to shed.
		questions := func(during time.Duration) (n int) {
			for end := time.Now().Add(during); time.Now().Before(end); time.Sleep(queryInterval) {
				answers.startRound([]mesh.Member{shed}, own)
				answer, _ := answers.responseOf(shed.ID, func() (a offersResponse, _ error) {
					if n++; isOffering {
						a.Offers = []offerRecord{{Age: client.Seconds(time.Since(began))}}
					}
					return a, nil
				})
				if isOffering && (len(answer.Offers) != 1 || time.Duration(answer.Offers[0].Age) != time.Since(began)) {
					t.Fatalf("after %v, the shed's offers are %+v; want one of that age", time.Since(began), answer.Offers)
				}
			}
			return n
		}

		for _, step := range []struct {
			name   string
			change func()
			during time.Duration
			want   int
		}{
			{"at first", func() {}, time.Minute, 4},
			{"until it is settled", func() {}, 12 * time.Hour, 10},
			{"a settled day", func() {}, 24 * time.Hour, 4},
			{"this agent offers more", func() { own = []string{"lock", "meter"} }, time.Minute, 4},
			{"the shed restarts with an offer", func() { shed.Epoch, isOffering = 2, true }, time.Hour, 10},
			{"a day with that offer", func() {}, 24 * time.Hour, 48},
			{"its line is not metered", func() { shed.Metered = false }, time.Minute, 6},
		} {
			step.change()
			if have := questions(step.during); have != step.want {
				t.Errorf("%s: sent %d requests, want %d", step.name, have, step.want)
			}
		}
	})
}
