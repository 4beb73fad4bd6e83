package compat

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/mesh/problem"
	"github.com/serialspan/serialspan/tests/internal/lab"
	"github.com/serialspan/serialspan/tests/internal/modbustest"
	"github.com/serialspan/serialspan/tests/wait"
)

// testMembers050 exercises the protocol feature added in 0.5.0: after a crash, the owner of a Modbus TCP server
// tells the consumer how long it will reject requests. The consumer runs the binary near, and the owner runs far.
func testMembers050(t *testing.T, near, far string) {
	network, secret := lab.NewNetwork(t, "owner", "consumer", "gateway"), lab.NewSecretBy(t, near)
	server := network.Host("gateway").Addr.String() + ":502"
	serveEcho(t, network.Host("gateway"), server)
	owner := lab.StartAgentBy(t, far, network.Host("owner"), "owner", secret, lab.Settings{
		"devices": lab.Settings{"rules": []lab.Settings{{"connect": "modbus://" + server, "name": "inverter"}}},
	})
	owner.WaitDevice("inverter")
	wait.For(t, "modbus.running", func() error { _, err := os.Stat(filepath.Join(owner.Dir, "state/modbus.running")); return err })
	owner.Kill()
	owner.Start()
	owner.WaitControl()

	consumer := lab.StartAgentBy(t, near, network.Host("consumer"), "consumer", secret, lab.Settings{
		"cluster": lab.Settings{"join": []string{owner.Host().Addr.String()}},
	})
	consumer.WaitDevice("inverter")

	master := modbustest.NewMaster(t, consumer, "inverter", "modbus", 5020)
	if err := master.Read(0, 1); err == nil {
		t.Error("a request succeeded during the wait")
	}
	wait.For(t, "the owner's wait on the consumer", func() error {
		status, err := consumer.Client().StatusAnswer(t.Context())
		if err == nil && !slices.ContainsFunc(status.Notes, func(p client.Problem) bool { return p.Code == problem.NoteModbusWaits }) {
			err = fmt.Errorf("the notes are %+v", status.Notes)
		}
		return err
	})
}
