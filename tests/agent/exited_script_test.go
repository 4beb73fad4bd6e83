package agent

import (
	"fmt"
	"io"
	"net"
	"path/filepath"
	"testing"
	"time"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/tests/internal/lab"
	"github.com/serialspan/serialspan/tests/internal/releases"
	"github.com/serialspan/serialspan/tests/internal/traffic"
	"github.com/serialspan/serialspan/tests/wait"
)

// scriptScene is an attachment on which scripts and then a logger start in an outage.
type scriptScene struct {
	name, where string
	kind        client.Kind
	scripts     []string // shell commands, with the attachment's path or address in $0
	wantLost    uint64

	device *lab.TTY
	logger lab.End
}

func (s *scriptScene) open(t *testing.T, agent *lab.Agent) (port interface {
	lab.End
	io.Closer
}) {
	if s.kind == client.KindPTY {
		return lab.OpenTTY(t, s.where)
	}

	if err := agent.Host().Do(func() (err error) { port, err = net.Dial("tcp", s.where); return err }); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = port.Close() })
	return port
}

// TestExitedScriptInOutage starts scripts and then a logger in an outage of devices with "hold: 70m". The scripts'
// commands must expire, and the logger must keep its port and its command.
func TestExitedScriptInOutage(t *testing.T) {
	t.Parallel()
	lab.NeedRoot(t)
	lab.NeedTools(t, "socat")
	program := releases.ProgramUnderTest(t)
	network, secret := lab.NewNetwork(t, "shed", "server"), lab.NewSecretBy(t, program)
	shed := lab.StartAgentBy(t, program, network.Host("shed"), "shed", secret, nil)
	server := lab.StartAgentBy(t, program, network.Host("server"), "server", secret, lab.Settings{
		"cluster": lab.Settings{"join": []string{shed.Host().Addr.String()}},
	})

	const heatPTY, heatTCP = `printf heat >"$0"`, `printf heat | socat -u - "tcp:$0"`
	scenes := []*scriptScene{
		{name: "stty", kind: client.KindPTY, scripts: []string{`stty -F "$0" 9600 raw`}},
		{name: "pty", kind: client.KindPTY, scripts: []string{heatPTY, heatPTY, heatPTY}, wantLost: 12},
		{name: "tcp", kind: client.KindTCP, where: "127.0.0.1:4000", scripts: []string{heatTCP}, wantLost: 4},
	}
	for _, s := range scenes {
		s.device = lab.NewTTY(t)
		if s.kind == client.KindPTY {
			s.where = filepath.Join(server.Dir, s.name)
		}
		shed.MustRun("publish", s.device.Path, "--name", s.name, "--hold", "70m")
		server.WaitDevice(s.name)
		server.MustRun("attach", s.name, "--"+string(s.kind), s.where)

		first := s.open(t, server) // the attachment learns the hold time
		server.WaitAttachment(s.where, client.AttachmentConnected)
		_ = first.Close()
		server.WaitAttachment(s.where, client.AttachmentReady)
	}

	mend := network.Cut(t, shed.Host(), lab.Drop)
	for _, s := range scenes {
		for _, script := range s.scripts {
			if out, err := server.Host().Command(t.Context(), "sh", "-c", script, s.where).CombinedOutput(); err != nil {
				t.Fatalf("run %s: %v\n%s", script, err, out)
			}
			lab.Pass(t, 2*time.Second) // the agent cannot tell programs apart that follow each other at once
		}
		s.logger = s.open(t, server)
		traffic.SendText(t, s.logger, "start")
	}
	lab.Pass(t, 35*time.Second)
	mend()

	for _, s := range scenes {
		if got := traffic.ReadThrough(t, s.device, "start"); got != "start" {
			t.Errorf("%s: the device got %q, want only the logger's command", s.name, got)
		}
		traffic.SendText(t, s.device, "reading")
		traffic.ReadThrough(t, s.logger, "reading")
	}
	wait.For(t, "the dropped commands to be counted", func() error {
		attachments, err := server.Client().Attachments(t.Context())
		lost := map[string]uint64{}
		for _, a := range attachments {
			lost[a.Device] = a.Lost
		}
		for _, s := range scenes {
			if err == nil && lost[s.name] != s.wantLost {
				err = fmt.Errorf("%s has lost %d bytes, want %d", s.name, lost[s.name], s.wantLost)
			}
		}
		return err
	})
}
