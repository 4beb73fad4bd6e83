package compat

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/tests/internal/clusters"
	"github.com/serialspan/serialspan/tests/internal/lab"
	"github.com/serialspan/serialspan/tests/internal/observe"
	"github.com/serialspan/serialspan/tests/internal/releases"
	"github.com/serialspan/serialspan/tests/internal/restart"
	"github.com/serialspan/serialspan/tests/wait"
)

// TestVersions runs the latest release in a cluster with the current build, and then upgrades the older hosts.
func TestVersions(t *testing.T) {
	t.Parallel()
	lab.NeedRoot(t)
	releases.WithPrograms(t, func(t *testing.T, before, now string) {
		t.Run("owner updated first", func(t *testing.T) {
			testMixed(t, map[string]string{"third": before, "edge": now, "consumer": before})
		})
		t.Run("owner updated last", func(t *testing.T) {
			testMixed(t, map[string]string{"third": now, "edge": before, "consumer": now})
		})
		t.Run("terminal", func(t *testing.T) { testTerminalOverUpdate(t, before, now) })
	})
}

// testMixed uses a device in a cluster whose hosts run the given binaries, and then upgrades all hosts to the
// current build.
func testMixed(t *testing.T, programs map[string]string) {
	before, now := releases.NewestProgram(t), lab.Program(t)
	b := &clusters.Membership{T: t, Network: lab.NewNetwork(t, "third", "edge", "consumer"), Dir: t.TempDir(), Programs: programs}
	secret, device := lab.NewSecretBy(t, programs["third"]), lab.NewTTY(t)
	third := b.Start("third", secret, nil)
	edge := b.Start("edge", secret, lab.Settings{"devices": lab.Device("garage-stick", device.Path)})
	consumer := b.Start("consumer", secret, nil)
	// Time out before the 30 s registry sync, which would hide a message that the other version dropped.
	const seenWithin = 15 * time.Second
	wait.Within(t, "the device", seenWithin, consumer.CheckDevice("garage-stick"))
	agents := []*lab.Agent{third, edge, consumer}

	link := filepath.Join(consumer.Dir, "stick")
	consumer.MustRun("attach", "garage-stick", "--pty", link)
	app := lab.OpenTTY(t, link)
	consumer.WaitAttachment(link, client.AttachmentConnected)
	lab.Exchange(t, app, device, 64<<10)

	cutUnderData(t, b.Network, consumer, app, device)
	lab.Exchange(t, app, device, 64<<10)
	if s := observe.SessionOf(t, consumer.Client(), "garage-stick"); s.Resumed == 0 || s.Gaps > 0 {
		t.Errorf("after a cut, the session has %d resumes and %d gaps; want at least 1 and 0", s.Resumed, s.Gaps)
	}

	unblock := b.Network.Block(t, b.Network.Host("edge").Addr, b.Network.Host("consumer").Addr)
	observe.WaitPath(t, consumer, "edge", "via third")
	lab.Exchange(t, app, device, 64<<10)
	unblock()

	third.MustRun("secret", "rotate")
	for _, a := range agents {
		observe.WantKey(t, b.Secret(a.Name), 2)
		other := before
		if a.Program == before {
			other = now
		}
		testCommands(t, other, a)
	}
	_ = app.Close()

	for _, a := range agents {
		if a.Program == now {
			continue
		}
		a.Stop()
		a.Program = now
		a.Start()
		a.WaitControl()
	}
	wait.Within(t, "the device after the update", seenWithin, consumer.CheckDevice("garage-stick"))
	consumer.WaitAttachment(link, client.AttachmentReady) // the attachment must survive the upgrade
	app = lab.OpenTTY(t, link)
	consumer.WaitAttachment(link, client.AttachmentConnected)
	lab.Exchange(t, app, device, 64<<10)
}

// cutUnderData writes a byte while the consumer is cut off, and checks that it arrives afterwards. An
// idle session would not notice a short cut.
func cutUnderData(t *testing.T, network *lab.Network, consumer *lab.Agent, app, device lab.End) {
	t.Helper()
	mend := network.Cut(t, consumer.Host(), lab.Drop)
	if _, err := io.WriteString(app, "x"); err != nil {
		t.Fatal(err)
	}
	observe.WaitPath(t, consumer, "edge", "")
	lab.Pass(t, time.Second)
	mend()
	wantText(t, device, "x")
}

// wantText checks that the next bytes read are text.
func wantText(t *testing.T, from lab.End, text string) {
	t.Helper()
	_ = from.SetDeadline(time.Now().Add(wait.Limit))
	if got, err := io.ReadAll(io.LimitReader(from, int64(len(text)))); string(got) != text {
		t.Fatalf("read %q, %v; want %q", got, err, text)
	}
}

// testCommands runs CLI commands against an agent of a different version.
func testCommands(t *testing.T, program string, a *lab.Agent) {
	t.Helper()
	for _, command := range []string{"status", "nodes", "devices", "attachments", "sessions", "events", "ping edge", "resolve garage-stick"} {
		ctx, cancel := context.WithTimeout(t.Context(), wait.Limit)
		args := append(strings.Fields(command), "--socket", a.Socket())
		if out, err := a.Host().Command(ctx, program, args...).CombinedOutput(); err != nil {
			t.Errorf("run %q against agent %s with CLI %s: %v\n%s", command, a.Program, program, err, out)
		}
		cancel()
	}
	// Also check monitor, which runs the session protocol in the CLI process.
	device := lab.Run(t, a.Host(), program, "monitor", "garage-stick", "--socket", a.Socket())
	wait.For(t, fmt.Sprintf("a monitor of %s on %s", program, a.Name), func() error {
		if out := device.Output(); !strings.Contains(out, "115200") {
			return fmt.Errorf("it says %q", out)
		}
		return nil
	})
}

// testTerminalOverUpdate upgrades and then downgrades the consumer's agent under traffic. The program keeps its
// PTY open and must lose no data.
func testTerminalOverUpdate(t *testing.T, before, now string) {
	s := restart.NewUnopened(t, lab.NewManager(t))
	s.Consumer.Program = before
	s.Consumer.Restart()
	s.Consumer.WaitDevice("stick")
	s.Open()

	there, back := s.Traffic()
	for _, program := range []string{now, before} {
		s.Consumer.Program = program
		t.Logf("time without data over the restart: %v", s.Restart(s.Consumer.Restart))
	}
	s.Finish()

	for _, f := range []*restart.Numbers{there, back} {
		if f.Missing() != 0 {
			t.Errorf("%s: %s, want none missing", f.Way, f)
		}
		if f.Doubled != 0 {
			t.Errorf("%s: %s, want none duplicated", f.Way, f)
		}
		if f.Reordered != 0 {
			t.Errorf("%s: %s, want none reordered", f.Way, f)
		}
		if f.Torn != 0 {
			t.Errorf("%s: %s, want none torn", f.Way, f)
		}
	}
	if a := s.Attachment(); a.Gaps != 0 || a.Resumed != 2 {
		t.Errorf("attachment has %d gaps and %d resumes, want 0 and 2", a.Gaps, a.Resumed)
	}
}

// TestLaterVersions simulates two incompatible future versions: one whose node record requires a newer protocol,
// and one with a different join protocol. Status must report both.
func TestLaterVersions(t *testing.T) {
	t.Parallel()
	network, secret := lab.NewNetwork(t, "today", "tomorrow", "later"), lab.NewSecret(t)
	join := func(name string) lab.Settings {
		return lab.Settings{"cluster": lab.Settings{"join": []string{network.Host(name).Addr.String()}}}
	}
	tomorrow := changedProgram(t, "mesh/roster/codec.go", "Requires: r.Requires", "Requires: 9")
	later := changedProgram(t, "mesh/internal/join/payload.go", "protocolVersion = 1", "protocolVersion = 9")
	lab.StartAgentBy(t, later, network.Host("later"), "later", secret, nil)
	today := lab.StartAgent(t, network.Host("today"), "today", secret, join("later"))
	lab.StartAgentBy(t, tomorrow, network.Host("tomorrow"), "tomorrow", secret, join("today"))
	observe.WaitProblem(t, today, "it runs a newer, incompatible version of SerialSpan; update this host")
	observe.WaitProblem(t, today, "host tomorrow: its SerialSpan 9.0.0 cannot speak with this host's")
}

// changedProgram builds the current source as version 9.0.0, with text replaced in one file.
func changedProgram(t *testing.T, file, text, replacement string) string {
	t.Helper()
	dir, source := t.TempDir(), filepath.Join(lab.Root(t), file)
	code, err := os.ReadFile(source)
	if err != nil || strings.Count(string(code), text) != 1 {
		t.Fatalf("want %s to contain %q exactly once (read error: %v)", file, text, err)
	}

	changed, overlay, program := filepath.Join(dir, "changed.go"), filepath.Join(dir, "overlay.json"), filepath.Join(dir, "serialspan")
	if err := os.WriteFile(changed, []byte(strings.Replace(string(code), text, replacement, 1)), 0o600); err != nil {
		t.Fatal(err)
	}
	replace, err := json.Marshal(map[string]any{"Replace": map[string]string{source: changed}})
	if err == nil {
		err = os.WriteFile(overlay, replace, 0o600)
	}
	if err != nil {
		t.Fatal(err)
	}

	build := lab.Go(t, "build", "-overlay", overlay, "-ldflags", "-s -w -X main.release=9.0.0", "-o", program, "./cmd/serialspan")
	if out, err := build.CombinedOutput(); err != nil {
		t.Fatalf("build with a modified %s: %v\n%s", file, err, out)
	}
	return program
}
