package radio

import (
	"encoding/json"
	"errors"
	"fmt"
	"net/url"
	"regexp"
	"strings"
	"testing"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/tests/internal/lab"
	"github.com/serialspan/serialspan/tests/internal/nodejs"
	"github.com/serialspan/serialspan/tests/wait"
)

// TestAttachESPHome offers devices by command, and uses the printed URL with a third-party ESPHome client.
func TestAttachESPHome(t *testing.T) {
	t.Parallel()
	lab.NeedRoot(t)
	lab.NeedTools(t, "node", "npm")
	host, generator := lab.NewLink(t, "server", "laptop"), lab.NewTTY(t)
	serveTTY(t, generator, func(data []byte) string { return string(data) })
	var rules []lab.Settings
	for name, tty := range map[string]*lab.TTY{"generator": generator, "furnace": lab.NewTTY(t), "listed": lab.NewTTY(t)} {
		rules = append(rules, lab.Settings{"name": name, "match": lab.Settings{"path": tty.Path}})
	}
	server := lab.StartAgent(t, host.Host("server"), "server", lab.NewSecret(t), lab.Settings{
		"devices": lab.Settings{"rules": rules}, "esphome": lab.Settings{"devices": []string{"listed"}},
	})

	offer := func(device, wantPort string) *url.URL {
		t.Helper()
		printed := server.MustRun("attach", device, "--esphome")
		t.Log(printed)
		at, err := url.Parse(regexp.MustCompile(`esphome://\S+`).FindString(printed))
		if err != nil || at.Port() != wantPort || !strings.Contains(printed, "DSMR") {
			t.Fatalf("want a URL with port %s, and the advice on DSMR (%v)", wantPort, err)
		}
		return at
	}
	at := offer("generator", "6061")

	server.Kill()
	server.Start()
	server.WaitAttachment(":6061", client.AttachmentReady)
	t.Log(server.MustRun("attachments"))
	wait.For(t, "the client's echo", func() error {
		out, err := nodejs.Command(t.Context(), t, host.Host("laptop"), nodejs.Modules(t), "esphome.cjs", at.Hostname(), at.Port(), at.Query().Get("key")).Output()
		var seen struct{ Data string }
		if err = errors.Join(err, json.Unmarshal(out, &seen)); err != nil || seen.Data != "ping" {
			return fmt.Errorf("the client printed %s (%v), want the data ping", out, err)
		}
		return nil
	})

	server.MustRun("detach", "generator")
	offer("furnace", "6062")
	offer("generator", "6061")

	// An offer of the configuration is not an attachment, so it does not make the name ambiguous.
	server.MustRun("attach", "listed", "--tcp", "127.0.0.1:7000")
	server.MustRun("detach", "listed")
	for args, want := range map[string]string{
		"detach listed": "esphome.devices", "attach furnace --esphome --read-only": "--read-only does not apply", "attach kind=zwave --esphome": "NAME or NAME@NODE",
	} {
		if out, err := server.Run(strings.Fields(args)...); err == nil || !strings.Contains(out+err.Error(), want) {
			t.Errorf("%s printed %q (%v), want an error with %q", args, out, err, want)
		}
	}
}
