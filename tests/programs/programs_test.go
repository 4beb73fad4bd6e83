package programs

import (
	"path/filepath"
	"slices"
	"testing"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/tests/internal/lab"
	"github.com/serialspan/serialspan/tests/internal/observe"
	"github.com/serialspan/serialspan/tests/internal/programtest"
	"github.com/serialspan/serialspan/tests/wait"
)

// startProgramConsumer starts an agent that joins the owner.
func startProgramConsumer(t *testing.T, owner *programtest.Owner, secretFile string) *lab.Agent {
	t.Helper()
	return lab.StartAgent(t, nil, "consumer", secretFile, lab.Settings{
		"mesh": lab.Settings{"listen": "127.0.0.1:0"}, "cluster": lab.Settings{"join": []string{"127.0.0.1:" + owner.Port}},
	})
}

func TestProgramsOnPTY(t *testing.T) {
	t.Parallel()
	secret := lab.NewSecret(t)
	owner := programtest.StartOwner(t, secret)
	consumer := startProgramConsumer(t, owner, secret)
	programtest.RunCases(t, owner, programtest.WayPTY, func(t *testing.T, device string) programtest.Runner {
		wait.Within(t, "the device to be available", programtest.Timeout, observe.CheckDeviceState(t, consumer.Client(), device, client.DeviceAvailable))
		link := filepath.Join(consumer.Dir, device)
		if _, err := consumer.Run("attach", device, "--pty", link); err != nil {
			t.Fatal(err)
		}
		return func(args ...string) (string, error) {
			args = slices.Clone(args)
			args[slices.Index(args, "{}")] = link
			return programtest.RunHere(t, args)
		}
	})
}
