package manual

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/serialspan/serialspan/tests/internal/lab"
	"github.com/serialspan/serialspan/tests/internal/observe"
)

// playProvisionedCard boots two cards in turn, each with only the page's three files. Both must be the same member,
// and the stick must work without a repair, although it has no serial number.
func playProvisionedCard(t *testing.T, r repair) {
	server := r.member("server")
	config := strings.Replace(r.Texts("yaml config")[0], "server.lan", server.Namespace.Addr.String(), 1)
	server.Must(`printf %s "$0" >serialspan.yaml; `+r.Quoted("`(serialspan config check .*?)`")[0], config)

	card := t.TempDir()
	r.fill(" /etc/serialspan/cluster.secret", " "+r.Secret)
	r.fill("/mnt/card", card)
	printed := r.RunWith("identity new", nil)
	r.Run("install")
	r.Run("install")

	boot := func() system {
		shed := r.newSystem(lab.FirstBoard)
		shed.MustRun("mkdir", "-p", "/etc/serialspan")
		flash(t, card, shed, filepath.Base(r.Secret))
		shed.MustRun("systemctl", "start", "serialspan")

		id := observe.RunningID(t, shed.Client())
		if !strings.Contains(printed, id.String()) {
			t.Fatalf("shed has the NodeID %s, but identity new printed %q", id, printed)
		}
		awaitMembers(t, server.Client(), id)
		server.WaitDevice("shed-zwave")
		return shed
	}

	shed := boot()
	server.MustRun("attach", "shed-zwave")
	shed.serve(server)
	shed.die(server)

	shed = boot()
	shed.serve(server)
	if ports := shed.MustRun("/usr/local/bin/serialspan", "ports"); !strings.Contains(ports, "hold 2m") {
		t.Errorf("ports does not show the rule's hold of 2m:\n%s", ports)
	}
	server.AwaitOutput("nothing is wrong", "status")
}

// flash copies the card's /etc/serialspan to a system, with the files' modes. The file named secret becomes
// cluster.secret.
func flash(t *testing.T, card string, to system, secret string) {
	t.Helper()
	files, err := os.ReadDir(card + "/etc/serialspan")
	if err != nil {
		t.Fatal(err)
	}

	for _, file := range files {
		info, err := file.Info()
		if err != nil {
			t.Fatal(err)
		}
		path := "/etc/serialspan/" + strings.Replace(file.Name(), secret, "cluster.secret", 1)
		to.Copy(filepath.Join(card, "etc/serialspan", file.Name()), path)
		if err := os.Chmod(to.Path(path), info.Mode()); err != nil {
			t.Fatal(err)
		}
	}
}
