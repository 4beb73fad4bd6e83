package manual

import (
	"io"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/serialspan/serialspan/tests/internal/artifacts"
	"github.com/serialspan/serialspan/tests/internal/debian"
	"github.com/serialspan/serialspan/tests/internal/lab"
	"github.com/serialspan/serialspan/tests/internal/observe"
	"github.com/serialspan/serialspan/tests/internal/recipe"
)

// plugIn is a script that fakes the sysfs entries of a Z-Wave stick at /dev/ttyACM0.
const plugIn = `set -e
usb=/stick/usb1/1-1
tty=$usb/1-1:1.0/tty/ttyACM0
mkdir -p $tty /stick/class/tty
echo 0658 >$usb/idVendor
echo 0200 >$usb/idProduct
echo 00 >$usb/1-1:1.0/bInterfaceNumber
echo DEVNAME=ttyACM0 >$tty/uevent
ln -s ../.. $tty/device
ln -s $tty /stick/class/tty/ttyACM0
mount --bind /stick/class/tty /sys/class/tty`

var fingerprint = regexp.MustCompile(`[0-9a-f]{4}(-[0-9a-f]{4}){3}`)

// firstSteps returns the commands in docs/getting-started.md.
func firstSteps(t *testing.T) (steps []recipe.Step) {
	t.Helper()
	text, err := os.ReadFile(filepath.Join(lab.Root(t), "docs", "getting-started.md"))
	if err != nil {
		t.Fatal(err)
	}
	for _, block := range regexp.MustCompile("(?s)```console\n(.*?)```").FindAllStringSubmatch(string(text), -1) {
		for line := range strings.Lines(block[1]) {
			if m := recipe.Prompt.FindStringSubmatch(strings.TrimSpace(line)); m != nil {
				steps = append(steps, recipe.Step{Machine: m[1], Command: m[2]})
				continue
			}
			steps[len(steps)-1].Output += line
		}
	}
	if len(steps) < 4 {
		t.Fatalf("docs/getting-started.md has only %d steps", len(steps))
	}
	return steps
}

// TestReadme installs the package on two fresh machines, runs the commands in docs/getting-started.md with the
// default answers, and compares their output with the page. A program on the second machine must then be able to
// use the stick on the first.
func TestReadme(t *testing.T) {
	t.Parallel()
	steps := firstSteps(t)
	network, stick := lab.NewNetwork(t, "shed", "server"), lab.NewTTY(t)
	machines := map[string]*debian.Machine{
		"shed":   debian.Start(t, network.Host("shed"), map[string]string{"/dev/ttyACM0": stick.Path}),
		"server": debian.Start(t, network.Host("server"), nil),
	}
	machines["shed"].MustRun("sh", "-c", plugIn)

	packages, err := filepath.Glob(filepath.Join(artifacts.Release(t, "0.0.1"), "*.deb"))
	if err != nil || len(packages) != 1 {
		t.Fatalf("Debian packages = %v, %v; want one", packages, err)
	}
	for name, m := range machines {
		m.Copy(packages[0], "/root/serialspan.deb")
		m.MustRun("hostname", name)
		m.MustRun("apt-get", "install", "--yes", "/root/serialspan.deb")
	}

	begun, word := time.Now(), ""
	for _, s := range steps {
		command := observe.Invitation.ReplaceAllLiteralString(s.Command, word)
		cmd := machines[s.Machine].Command("script", "--quiet", "--return", "--command", "stty cols 100; cd; "+command, "/dev/null")
		cmd.Stdin = strings.NewReader("\n\n\n")
		out, err := cmd.CombinedOutput()
		have := strings.ReplaceAll(string(out), "\r", "")
		t.Logf("%5.1f s  %s$ %s\n%s", time.Since(begun).Seconds(), s.Machine, command, have)
		if err != nil {
			t.Fatalf("run %s: %v", command, err)
		}
		if found := observe.Invitation.FindString(have); found != "" {
			word = found
		}

		plain := func(text string) string {
			text = strings.ReplaceAll(regexp.MustCompile(`\x1b\[[0-9;]*m`).ReplaceAllString(text, ""), " \n", "\n")
			return strings.TrimSpace(fingerprint.ReplaceAllLiteralString(observe.Invitation.ReplaceAllLiteralString(text, "ssi1…"), "…"))
		}
		if s.Output != "" && plain(have) != plain(s.Output) {
			t.Errorf("%s printed\n%s\nbut docs/getting-started.md shows\n%s", command, have, s.Output)
		}
	}

	server := machines["server"]
	node, err := os.Readlink(server.Path("/dev/serialspan/shed-zwave"))
	if err != nil {
		t.Fatal(err)
	}
	app := lab.OpenTTY(t, server.Path(node))
	if _, err := app.Write([]byte("?")); err != nil {
		t.Fatal(err)
	}
	if _, err := io.ReadFull(stick, make([]byte, 1)); err != nil {
		t.Fatal(err)
	}

	took := time.Since(begun)
	lab.Exchange(t, app, stick, 1<<10)
	t.Logf("%d commands, %.1f s from the first command to the first byte", len(steps), took.Seconds())
	if took > time.Minute {
		t.Errorf("the setup took %v, want at most a minute", took)
	}
}
