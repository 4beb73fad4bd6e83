package requests_test

import (
	"testing"
	"testing/synctest"
	"time"

	"go.uber.org/goleak"

	"github.com/serialspan/serialspan/bridge/internal/protocol/modbus/consumer"
	"github.com/serialspan/serialspan/bridge/use/internal/requests"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

func TestCloseEndsQueuedRequestsAsUnsent(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		table := requests.New(nil, 0, func() time.Duration { return 0 }, func() bool { return false })
		results := make(chan requests.Result, 1)
		read := []byte{1, 3, 0, 0, 0, 1, 0x84, 0x0a}
		began := time.Now()
		table.Submit(&requests.Request{Frame: read, WrittenAt: began, Done: func(r requests.Result) { results <- r }})
		table.Close()

		if got := <-results; got.End != consumer.Unsent || time.Since(began) != 0 {
			t.Errorf("the request ended as %v after %v, want unsent immediately", got.End, time.Since(began))
		}
	})
}
