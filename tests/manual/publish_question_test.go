package manual

import (
	"strings"
	"testing"

	"github.com/serialspan/serialspan/tests/internal/lab"
	"github.com/serialspan/serialspan/tests/internal/recipe"
)

const adapterQuestion = "to publish one, enter its number"

// newHostWithAdapters returns a host on which the package is installed, with two generic adapters.
func newHostWithAdapters(t *testing.T) recipe.FreshHost {
	lab.NeedRoot(t)
	shed := recipe.NewFreshHost(recipe.WithoutPage(t, lab.NewNetwork(t, "shed")), "shed")
	shed.InstallService()
	shed.PlugSerial("ttyUSB0", "A1B2C3D4")
	shed.PlugSerial("ttyUSB1", "K7Q2M9XA")
	return shed
}

// TestPublishQuestion publishes one adapter at the end of init, and the other with publish.
func TestPublishQuestion(t *testing.T) {
	t.Parallel()
	shed := newHostWithAdapters(t)

	term := shed.OnTerminal("serialspan init --name shed; echo exit $?")
	term.Answer("start the agent now", "")
	shed.StartAgent()
	term.Await("to add another host")
	term.Answer(adapterQuestion, "1")
	term.Answer("name for it", "meter")
	term.Answer("what is connected", "1")
	term.Answer("line settings", "")
	term.Await("serialspan publish ttyUSB0 --name meter --line 115200n81 --expect 1m --hold 2m")
	term.Await("published /dev/ttyUSB0 as meter")
	term.Answer(adapterQuestion, "")
	term.Await("exit 0")

	term = shed.OnTerminal("serialspan publish; echo exit $?")
	term.Answer(adapterQuestion, "")
	term.Await("exit 2")

	for _, line := range []string{
		"serialspan publish </dev/null; echo exit $?", "serialspan publish >/dev/null; echo exit $?", "serialspan publish --json; echo exit $?",
		"serialspan publish ''; echo exit $?", "set -m; serialspan publish & wait $!; echo exit $?",
	} {
		term = shed.OnTerminal(line)
		term.Await("exit ")
		term.Await("\n")
		if out := term.Output(); strings.Contains(out, adapterQuestion) || !strings.Contains(out, "exit 2") {
			t.Errorf("%s: want no question, and the exit code 2", line)
		}
	}

	term = shed.OnTerminal("serialspan publish; echo exit $?")
	term.Answer(adapterQuestion, "1")
	term.Answer("name for it", "meter")
	term.Answer("already has a device named meter", "bus")
	term.Answer("what is connected", "2")
	term.Answer("line settings", "9600e81")
	term.Await("exit 0")
	shed.Awaits("serialspan ports", "protocol: modbus")
}

// With --start, init asks nothing, because Ansible gives it a terminal too.
func TestInitWithStartAsksNothing(t *testing.T) {
	t.Parallel()
	shed := newHostWithAdapters(t)

	term := shed.OnTerminal("serialspan init --name shed --start; echo exit $?")
	term.Await("created a cluster")
	shed.StartAgent()
	term.Await("exit 0")
	if strings.Contains(term.Output(), adapterQuestion) {
		t.Error("init --start has asked for an adapter")
	}
}
