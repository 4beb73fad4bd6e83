package webui

import (
	"encoding/json"
	"fmt"
	"net"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/tests/internal/lab"
	"github.com/serialspan/serialspan/tests/wait"
)

// copied returns the texts that the steps "copy" of a browser have printed.
func copied(t *testing.T, printed string) (texts []string) {
	t.Helper()
	for line := range strings.Lines(printed) {
		var text string
		failOnError(t, json.Unmarshal([]byte(line), &text))
		texts = append(texts, text)
	}
	return texts
}

// TestPageAttachesAndDetaches uses the buttons outside the app. A TCP port must stay with its device.
func TestPageAttachesAndDetaches(t *testing.T) {
	t.Parallel()
	s := newIngressFixture(t)
	home := s.network.Host("home")
	sysfs, gate, pump := home.NewSysfs(t), lab.NewTTY(t), lab.NewTTY(t)
	sysfs.Plug(gate, "1-1", "<img src=x onerror=alert(1)>")
	sysfs.Plug(pump, "1-2", "K7Q2M9XA")

	var other net.Listener
	failOnError(t, home.Do(func() (err error) { other, err = net.Listen("tcp", "127.0.0.1:6638"); return err }))
	defer other.Close()

	tokenFile := filepath.Join(s.dir, "admin.token")
	agent := lab.StartAgent(t, home, "home", s.secret, lab.Settings{
		"http":        lab.Settings{"listen": s.address("home") + ":9646", "proxies": []string{s.address("supervisor")}, "admin_token_file": tokenFile},
		"attachments": []lab.Settings{{"device": "pump", "rfc2217": "127.0.0.1:4000"}},
	})
	wait.For(t, "the adapters", func() error { _, err := agent.Run("publish", gate.Path, "--name", "gate"); return err })
	agent.MustRun("publish", pump.Path, "--name", "pump")
	signIn := func() string { return "enter " + signInLink.FindStringSubmatch(runUI(t, agent))[1] }
	attach := func(choice string) []string { return []string{"press Attach", "choose " + choice, "press Attach"} }
	code := signIn()

	texts := copied(t, s.browse(slices.Concat(
		[]string{"follow gate", "see <img src=x"}, attach("over TCP"),
		[]string{"dialog Sign in", "enter " + s.token(), "see The admin token is not enough", code, "signedIn", "see Attached gate", "copy address", "press Close"},
		[]string{"press Attach", "choose A program on home", "screenshot attach", "press Attach", "see Attached gate", "copy path", "press Close"},
		[]string{"press Attach", "choose through ESPHome", "see that meter stays unavailable after Home Assistant restarts", "press Attach"},
		[]string{"see Attached gate", "screenshot attached", "press Show key", "copy key", "copy URL", "screenshot key"},
	)...))
	answer, err := agent.Client().ESPHome(t.Context())
	failOnError(t, err)
	if len(texts) != 4 || texts[0] != "tcp://127.0.0.1:6639" || texts[2] != answer.Key || texts[3] != answer.Devices[0].URL {
		t.Fatalf("the page shows %q, want the first free port, a path, and the key and URL of %+v", texts, answer)
	}

	agent.Kill()
	agent.Start()
	agent.WaitAttachment(texts[1], client.AttachmentReady)
	agent.WaitAttachment(":6060", client.AttachmentReady)
	exchangeOverTCP(t, agent, texts[0], gate)

	texts = copied(t, s.browse(slices.Concat(
		[]string{"press Sign in", signIn(), "closed", "follow gate", "open What to enter", "screenshot device", "press Detach"},
		[]string{"see This disconnects the client of 127.0.0.1:6639", "screenshot detach", "press Detach", "see Detached gate", "press Close", "follow All devices"},
		[]string{"follow pump", "see remove it from attachments"}, attach("over TCP"), []string{"see Attached pump", "copy address"},
	)...))
	if texts[0] != "tcp://127.0.0.1:6640" {
		t.Errorf("the pump is at %s, want 6640, because 6639 is the gate's", texts[0])
	}

	agent.MustRun("publish", "gate", "--name", "door")
	agent.MustRun("publish", "pump", "--name", "well")
	steps := []string{"press Sign in", signIn(), "closed", "see Attachments without a device", "screenshot orphans"}
	for _, name := range []string{"door", "well"} {
		steps = slices.Concat(steps, []string{"device " + name}, attach("over TCP"), []string{"see Attached " + name, "copy address", "press Close", "follow All devices"})
	}
	if have := fmt.Sprint(copied(t, s.browse(steps...))); have != "[tcp://127.0.0.1:6639 tcp://127.0.0.1:6640]" {
		t.Errorf("the renamed devices are at %s, want their earlier ports", have)
	}
	exchangeOverTCP(t, agent, "127.0.0.1:6640", pump)
}
