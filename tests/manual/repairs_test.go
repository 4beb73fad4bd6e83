package manual

import (
	"crypto/rand"
	"fmt"
	"maps"
	"os"
	"os/exec"
	"slices"
	"strings"
	"testing"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/mesh/identity"
	"github.com/serialspan/serialspan/tests/internal/debian"
	"github.com/serialspan/serialspan/tests/internal/lab"
	"github.com/serialspan/serialspan/tests/internal/manual"
	"github.com/serialspan/serialspan/tests/internal/observe"
	"github.com/serialspan/serialspan/tests/internal/recipe"
	"github.com/serialspan/serialspan/tests/wait"
)

// TestRepairs follows each section of docs/repairs.md on fresh hosts, and checks the documented result. It also
// covers guestRecipe and the sections of docs/cluster.md that have a transcript.
func TestRepairs(t *testing.T) {
	t.Parallel()
	lab.NeedRoot(t)
	lab.NeedTools(t, "nsenter")
	players := map[string]func(*testing.T, repair){
		"A dead stick":                       playDeadStick,
		"Renaming a device in use":           playRename,
		"A dead SD card with a backup":       playRestore,
		"A dead SD card without a backup":    playReinstall,
		guestRecipe:                          playGuest,
		"Remove a host":                      playTakeOut,
		"An identity that outlives the disk": playProvisionedCard,
	}
	sections := manual.Sections(t, manual.RepairsPage)
	sections[guestRecipe] = manual.RecipeSections(t)[guestRecipe]
	for title, section := range manual.Sections(t, manual.ClusterPage) {
		if strings.Contains(section, "```console") {
			sections[title] = section
		}
	}
	if have, want := slices.Sorted(maps.Keys(sections)), slices.Sorted(maps.Keys(players)); !slices.Equal(have, want) {
		t.Fatalf("the page has the repairs %q, and the test plays %q", have, want)
	}

	for title, play := range players {
		t.Run(title, func(t *testing.T) {
			t.Parallel()
			play(t, newRepair(t, sections[title]))
		})
	}
}

// guestRecipe is a section of docs/security.md. It runs under TestRepairs, because it needs a third host.
const guestRecipe = "One console for a guest"

// repair is one section of docs/repairs.md.
type repair struct{ *recipe.Recipe }

// newRepair parses a section. The page abridges its output, so extra text is allowed around each line.
func newRepair(t *testing.T, section string) repair {
	r := repair{recipe.NewSection(t, manual.RepairsPage, section, "shed", "server", "garage", "guest")}
	for i, s := range r.Steps {
		r.Steps[i].Output = "…" + strings.ReplaceAll(s.Output, "\n", "…")
	}
	return r
}

// fill replaces a placeholder in the remaining steps.
func (r repair) fill(placeholder, value string) {
	for i, s := range r.Steps {
		r.Steps[i].Command, r.Steps[i].Output = strings.ReplaceAll(s.Command, placeholder, value), strings.ReplaceAll(s.Output, placeholder, value)
	}
}

// confirm runs the next command at a terminal, and answers its question with yes.
func (r repair) confirm(word string) {
	r.T.Helper()
	terminal := lab.NewTTY(r.T)
	keyboard := lab.OpenTTY(r.T, terminal.Path)
	if _, err := terminal.Write([]byte("y\n")); err != nil {
		r.T.Fatal(err)
	}
	r.RunWith(word, keyboard)
}

// member starts a host without devices. It has a secret file of its own, which a rotation rewrites.
func (r repair) member(name string) *recipe.Host {
	r.T.Helper()
	secret, err := os.ReadFile(r.Secret)
	if err != nil {
		r.T.Fatal(err)
	}
	r.Secret = lab.WriteTemp(r.T, string(secret))
	return r.NewHost(name).Launch()
}

// awaitMembers waits until the agent lists exactly these members, ignoring itself and removed hosts.
func awaitMembers(t *testing.T, agent *client.Client, want ...identity.NodeID) {
	t.Helper()
	wait.For(t, "the members", func() error {
		nodes, err := agent.Nodes(t.Context())
		nodes = slices.DeleteFunc(nodes, func(n client.Node) bool { return n.Self || n.State == client.NodeRemoved })
		if err == nil && (len(nodes) != len(want) || slices.ContainsFunc(nodes, func(n client.Node) bool { return !slices.Contains(want, n.ID) })) {
			err = fmt.Errorf("they are %+v, want %v", nodes, want)
		}
		return err
	})
}

// playDeadStick replaces a stick. The new one must inherit the line settings and allow list, and work with the
// existing attachment.
func playDeadStick(t *testing.T, r repair) {
	const link = "/dev/serialspan/lock"
	shed := r.NewHost("shed")
	dead := shed.PlugSerial("ttyUSB0", "A1B2C3D4")
	shed.Launch()
	server, garage := r.member("server"), r.member("garage")
	shed.Configure(fmt.Sprintf("devices: {rules: [{match: {serial: A1B2C3D4}, allow: [%s]}]}", observe.RunningID(t, server.Client())))
	shed.AwaitOutput("allow [", "ports")
	shed.MustRun("publish", "ttyUSB0", "--name", "lock", "--line", "9600n81")
	server.WaitDevice("lock")
	server.MustRun("attach", "lock")
	_ = server.Use(link, dead).Close()

	replacement := shed.PlugSerial("ttyUSB1", "E5F6A7B8")
	shed.Unplug("ttyUSB0")
	r.Run("ports")
	r.Run("publish")
	server.AwaitOutput("E5F6A7B8", "devices", "--json")
	garage.AwaitOutput("E5F6A7B8", "devices", "--json")
	garage.WantRefused("lock")
	server.WaitDevice("lock")
	server.Use(link, replacement)
	shed.AwaitOutput("9600n81", "ports")
}

// playRename renames a device in use. It must stay reachable at its old path, and its events must show the rename.
func playRename(t *testing.T, r repair) {
	const link = "/dev/serialspan/meter"
	shed, server, meter := r.publishMeter()
	server.MustRun("attach", "meter")
	program := server.Use(link, meter)
	r.Run("publish")
	r.Await("status")
	r.Run("attach")
	_ = program.Close()
	server.Use(link, meter)
	shed.AwaitOutput("9600n81", "ports")
	server.AwaitOutput("renamed", "events", "p1")
}

// publishMeter starts shed with the device "meter", and then server. Changes to the meter are recorded only once
// shed's event journal has seen it. The journal polls members and devices together, so publishMeter waits for the
// event about server.
func (r repair) publishMeter() (shed, server *recipe.Host, meter *lab.TTY) {
	r.T.Helper()
	shed = r.NewHost("shed")
	meter = shed.PlugSerial("ttyUSB0", "C3D4E5F6")
	shed.Launch().MustRun("publish", "ttyUSB0", "--name", "meter", "--line", "9600n81")
	shed.WaitDevice("meter")
	server = r.member("server")
	server.WaitDevice("meter")
	shed.AwaitOutput("server is online", "events")
	return shed, server, meter
}

// playGuest checks that a guest starts without access, can be granted just the console, and loses its session when
// that is revoked.
func playGuest(t *testing.T, r repair) {
	shed, server, guest := recipe.NewFreshHost(r.Recipe, "shed"), recipe.NewFreshHost(r.Recipe, "server"), recipe.NewFreshHost(r.Recipe, "guest")
	meter, console := shed.PlugSerial("ttyUSB0", "C3D4E5F6"), shed.PlugSerial("ttyUSB1", "B2C3D4E5")
	shed.Must("serialspan init --name shed")
	shed.StartAgent()
	shed.Must("serialspan publish ttyUSB0 --name meter --line 9600n81")
	server.JoinThrough(shed)

	ids := strings.NewReplacer("SHED-NODEID", shed.NodeID(), "SERVER-NODEID", server.NodeID())
	shed.EditConfig(ids.Replace(r.Blocks[0].Text))
	shed.Awaits("serialspan ports", "default_allow")
	guest.JoinThrough(shed)
	guest.WantConsoleRefused("meter")

	shed.EditConfig(strings.ReplaceAll(ids.Replace(r.Blocks[1].Text), "GUEST-NODEID", guest.NodeID()))
	guest.Awaits("serialspan devices", "switch")
	r.Run("attach")
	guest.Connect("switch", console)
	guest.WantConsoleRefused("meter")
	server.Must("serialspan wait meter --timeout 2m; serialspan attach meter")
	server.Connect("meter", meter)

	shed.Must("sed -i 's/, guest]/]/' /etc/serialspan/serialspan.yaml")
	shed.Awaits("serialspan sessions >sessions && ! grep -w switch sessions && echo has-ended", "has-ended")
	guest.WantConsoleRefused("switch")
}

// system is the host shed running Debian, with the service installed and a Z-Wave stick that has no serial number.
type system struct {
	*debian.Machine
	stick *lab.TTY
}

// newSystem boots a fresh installation of shed on the board with the given serial number.
func (r repair) newSystem(board string) system {
	r.T.Helper()
	stick := lab.NewTTY(r.T)
	s := system{debian.Start(r.T, r.Network.Host("shed"), map[string]string{"/dev/ttyACM0": stick.Path}), stick}
	s.MustRun("sh", "-c", plugIn)
	s.MustRun("sh", "-ec", `mount -t tmpfs tmpfs /sys/firmware
mkdir -p /sys/firmware/devicetree/base
echo $0 >/sys/firmware/devicetree/base/serial-number
echo $1 | md5sum | cut -c-32 >/run/new-id
mount --bind /run/new-id /etc/machine-id`, board, rand.Text())
	s.Copy(lab.Program(r.T), "/usr/local/bin/serialspan")
	s.MustRun("chmod", "755", "/usr/local/bin/serialspan")
	s.MustRun("/usr/local/bin/serialspan", "service", "install")
	r.Shells["shed"] = s.shell
	return s
}

func (s system) shell(line string) *exec.Cmd {
	return s.Command("sh", "-c", "cd; PATH=/usr/local/bin:$PATH; "+line)
}

// zwaveLink is the link of the system's stick on server.
const zwaveLink = "/dev/serialspan/shed-zwave"

// firstSystem sets up shed and server as a cluster, and uses shed's stick once from server.
func (r repair) firstSystem() (system, *recipe.Host) {
	r.T.Helper()
	shed := r.newSystem(lab.FirstBoard)
	shed.Copy(r.Secret, "/root/secret")
	shed.MustRun("chmod", "600", "/root/secret")
	server := r.member("server")
	shed.MustRun("/usr/local/bin/serialspan", "join", server.Namespace.Addr.String(), "--name", "shed", "--secret-file", "/root/secret")
	shed.MustRun("sh", "-ec", "rm /root/secret; systemctl start serialspan")
	server.WaitDevice("shed-zwave")
	server.MustRun("attach", "shed-zwave")
	shed.serve(server)
	return shed, server
}

// serve checks that a program on server can exchange data with the stick.
func (s system) serve(server *recipe.Host) {
	server.Recipe.T.Helper()
	server.WaitDevice("shed-zwave")
	_ = server.Use(zwaveLink, s.stick).Close()
	server.WaitDevice("shed-zwave")
}

// die powers the system off. It stops the agent first, to avoid waiting about 30 s for failure detection.
func (s system) die(server *recipe.Host) {
	server.Recipe.T.Helper()
	s.MustRun("systemctl", "stop", "serialspan")
	s.PowerOff()
	wait.Until(server.Recipe.T, "shed to be offline", func() bool { return server.CheckDevice("shed-zwave")() != nil })
}

// playRestore restores one backup twice: on the same board, and then on another.
func playRestore(t *testing.T, r repair) {
	shed, server := r.firstSystem()
	id := observe.RunningID(t, shed.Client())
	shed.MustRun("/usr/local/bin/serialspan", "publish", "shed-zwave", "--hold", "77s")
	shed.MustRun("systemctl", "stop", "serialspan") // tar fails if a file changes while it reads it
	r.Run("tar -c")
	backup, err := os.ReadFile(shed.Path("/root/backup.tar.gz"))
	if err != nil {
		t.Fatal(err)
	}

	steps := r.Steps
	restore := func(board string) identity.NodeID {
		shed.die(server)
		shed, r.Steps = r.newSystem(board), steps
		shed.Write("/root/backup.tar.gz", string(backup))
		r.Run("tar -x")
		r.Run("systemctl")
		now := observe.RunningID(t, shed.Client())
		server.AwaitOutput(now.String(), "nodes", "--json")
		r.Await("status")
		return now
	}
	wantRestored := func() {
		if now := observe.RunningID(t, shed.Client()); now != id {
			t.Fatalf("shed's identity after the restore = %s, want %s", now, id)
		}
		awaitMembers(t, server.Client(), id)
		shed.serve(server)
		if ports := shed.MustRun("/usr/local/bin/serialspan", "ports"); !strings.Contains(ports, "1m17s") {
			t.Errorf("ports does not show the stored hold time of 1m17s:\n%s", ports)
		}
	}

	restore(lab.FirstBoard)
	wantRestored()

	standIn := restore(lab.SecondBoard)
	if status, _ := shed.Run("/usr/local/bin/serialspan", "status"); !strings.Contains(status, "identity-replaced") {
		t.Errorf("status on different hardware does not report identity-replaced:\n%s", status)
	}
	r.fill("STANDIN-ID", standIn.String())
	r.Run("accept --board")
	r.confirm("nodes remove")
	r.confirm("nodes remove")
	wantRestored()
}

// playReinstall reinstalls a host without a backup. Its stick must be usable again, and only its old identity may
// be removed.
func playReinstall(t *testing.T, r repair) {
	shed, server := r.firstSystem()
	old := observe.RunningID(t, shed.Client())
	shed.die(server)
	shed = r.newSystem(lab.FirstBoard)
	r.fill("TOKEN", observe.Invitation.FindString(r.RunWith("invite", nil)))
	r.confirm("join")
	id := observe.RunningID(t, shed.Client())
	r.fill("NEW-ID", id.String())
	r.fill("OLD-ID", old.String())
	r.Await("status")
	r.Run("accept")
	r.confirm("nodes remove")
	awaitMembers(t, server.Client(), id)
	shed.serve(server)
}

// playTakeOut removes a host. It must not receive the new secret, and after the uninstall no file on it may
// contain the old one.
func playTakeOut(t *testing.T, r repair) {
	shed, server := r.firstSystem()
	serverSecret := r.Secret
	garage := r.member("garage")
	garage.WaitDevice("shed-zwave")
	awaitMembers(t, server.Client(), observe.RunningID(t, shed.Client()), observe.RunningID(t, garage.Client()))
	old := strings.TrimSpace(shed.MustRun("/usr/local/bin/serialspan", "secret", "show"))

	r.confirm("nodes remove")
	awaitMembers(t, garage.Client(), observe.RunningID(t, server.Client()))
	for _, file := range []string{serverSecret, r.Secret} {
		wait.Until(t, "the new secret in "+file, func() bool {
			content, err := os.ReadFile(file)
			return err == nil && !strings.Contains(string(content), old)
		})
	}
	shed.MustRun("grep", "-qF", old, "/etc/serialspan/cluster.secret")

	r.Run("service uninstall")
	r.Run("rm")
	if left := shed.MustRun("find", "/etc", "/var", "/usr/local", "/root", "-name", "*serialspan*"); left != "" {
		t.Errorf("these files are left:\n%s", left)
	}
	if left, _ := shed.Run("grep", "-rlsF", old, "/etc", "/var", "/root", "/run"); left != "" { // grep fails if it finds nothing
		t.Errorf("the secret is left in:\n%s", left)
	}
}
