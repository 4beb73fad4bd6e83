package tests

import (
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"go.yaml.in/yaml/v3"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/mesh/identity"
	"github.com/serialspan/serialspan/tests/internal/debian"
	"github.com/serialspan/serialspan/tests/internal/lab"
	"github.com/serialspan/serialspan/tests/internal/manual"
	"github.com/serialspan/serialspan/tests/wait"
)

// TestRepairs follows each section of docs/repairs.md on fresh hosts, and checks the documented result. It also
// covers guestRecipe and the sections of docs/cluster.md that have a transcript.
func TestRepairs(t *testing.T) {
	t.Parallel()
	lab.NeedRoot(t)
	lab.NeedTools(t, "nsenter")
	players := map[string]func(*testing.T, repair){
		"A dead stick":                    playDeadStick,
		"Renaming a device in use":        playRename,
		"A dead SD card with a backup":    playRestore,
		"A dead SD card without a backup": playReinstall,
		guestRecipe:                       playGuest,
		"Remove a host":                   playTakeOut,
	}
	sections := pageSections(t, manual.RepairsPage)
	sections[guestRecipe] = recipeSections(t)[guestRecipe]
	for title, section := range pageSections(t, manual.ClusterPage) {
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

// guestRecipe is a section of docs/recipes.md. It runs under TestRepairs, because it needs a third host.
const guestRecipe = "One console for a guest"

// repair is one section of docs/repairs.md.
type repair struct{ *recipe }

// newRepair parses a section. The page abridges its output, so extra text is allowed around each line.
func newRepair(t *testing.T, section string) repair {
	r := repair{newSection(t, manual.RepairsPage, section, "shed", "server", "garage", "guest")}
	for i, s := range r.steps {
		r.steps[i].output = "…" + strings.ReplaceAll(s.output, "\n", "…")
	}
	return r
}

// fill replaces a placeholder in the remaining steps.
func (r repair) fill(placeholder, value string) {
	for i, s := range r.steps {
		r.steps[i].command, r.steps[i].output = strings.ReplaceAll(s.command, placeholder, value), strings.ReplaceAll(s.output, placeholder, value)
	}
}

// confirm runs the next command at a terminal, and answers its question with yes.
func (r repair) confirm(word string) {
	r.t.Helper()
	terminal := lab.NewTTY(r.t)
	keyboard := lab.OpenTTY(r.t, terminal.Path)
	if _, err := terminal.Write([]byte("y\n")); err != nil {
		r.t.Fatal(err)
	}
	r.runWith(word, keyboard)
}

// member starts a host without devices. It has a secret file of its own, which a rotation rewrites.
func (r repair) member(name string) *recipeHost {
	r.t.Helper()
	secret, err := os.ReadFile(r.secret)
	if err != nil {
		r.t.Fatal(err)
	}
	r.secret = lab.WriteTemp(r.t, string(secret))
	return r.newHost(name).start()
}

// plugSerial plugs in an adapter with a unique serial number, and returns the device's end of it.
func (h *recipeHost) plugSerial(name, serial string) *lab.TTY {
	h.r.t.Helper()
	tty := lab.NewTTY(h.r.t)
	h.plugNumbered(name, tty.Path, ftdi, "Adapter", serial)
	return tty
}

// unplug removes a stick. There is no uevent, so the agent notices only at its next port scan.
func (h *recipeHost) unplug(name string) {
	h.r.t.Helper()
	h.must("rm /sys/class/tty/$0; umount --lazy /dev/$0; rm /dev/$0", name)
}

// configure adds the keys of a YAML text to the configuration of the running agent.
func (h *recipeHost) configure(text string) {
	h.r.t.Helper()
	var config, added map[string]map[string]any
	file := filepath.Join(h.Dir, "serialspan.yaml")
	content, err := os.ReadFile(file)
	if err := errors.Join(err, yaml.Unmarshal(content, &config), yaml.Unmarshal([]byte(text), &added)); err != nil {
		h.r.t.Fatal(err)
	}
	for section, keys := range added { // each section is in the file already
		maps.Copy(config[section], keys)
	}
	content, err = json.Marshal(config)
	if err := errors.Join(err, os.WriteFile(file+".new", content, 0o600), os.Rename(file+".new", file)); err != nil {
		h.r.t.Fatal(err)
	}
}

// awaitOutput repeats a command until its output contains want.
func (h *recipeHost) awaitOutput(want string, args ...string) {
	h.r.t.Helper()
	awaitPrinted(h.r.t, strings.Join(args, " ")+" on "+h.Name, func() string {
		out, err := h.Run(args...) // status fails if something is wrong
		return fmt.Sprint(out, err)
	}, want)
}

// use opens the link of a device as a program does, and exchanges bytes with the device's end.
func (h *recipeHost) use(link string, device lab.End) *os.File {
	h.r.t.Helper()
	h.WaitAttachment(link, client.AttachmentReady)
	program := h.open(link)
	h.WaitAttachment(link, client.AttachmentConnected)
	lab.Exchange(h.r.t, program, device, 256)
	return program
}

// wantRefused checks that the device's allow list prevents this host from opening it.
func (h *recipeHost) wantRefused(device string) {
	h.r.t.Helper()
	h.awaitOutput(device, "devices")
	port, err := h.Client().OpenPort(h.r.t.Context(), device, client.PortOptions{})
	if err == nil {
		_ = port.Close()
	}
	if err == nil || !strings.Contains(err.Error(), "allow") {
		h.r.t.Errorf("%s opening %s: got %v, want a refusal that mentions allow", h.Name, device, err)
	}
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

// runningID waits until an agent answers, and returns its NodeID.
func runningID(t *testing.T, agent *client.Client) (id identity.NodeID) {
	t.Helper()
	wait.For(t, "the agent", func() error {
		status, err := agent.Status(t.Context())
		id = status.ID
		return err
	})
	return id
}

// playDeadStick replaces a stick. The new one must inherit the line settings and allow list, and work with the
// existing attachment.
func playDeadStick(t *testing.T, r repair) {
	const link = "/dev/serialspan/lock"
	shed := r.newHost("shed")
	dead := shed.plugSerial("ttyUSB0", "A1B2C3D4")
	shed.start()
	server, garage := r.member("server"), r.member("garage")
	shed.configure(fmt.Sprintf("devices: {rules: [{match: {serial: A1B2C3D4}, allow: [%s]}]}", runningID(t, server.Client())))
	shed.awaitOutput("allow [", "ports")
	shed.MustRun("publish", "ttyUSB0", "--name", "lock", "--line", "9600n81")
	server.WaitDevice("lock")
	server.MustRun("attach", "lock")
	_ = server.use(link, dead).Close()

	replacement := shed.plugSerial("ttyUSB1", "E5F6A7B8")
	shed.unplug("ttyUSB0")
	r.run("ports")
	r.run("publish")
	server.awaitOutput("E5F6A7B8", "devices", "--json")
	garage.awaitOutput("E5F6A7B8", "devices", "--json")
	garage.wantRefused("lock")
	server.WaitDevice("lock")
	server.use(link, replacement)
	shed.awaitOutput("9600n81", "ports")
}

// playRename renames a device in use. It must stay reachable at its old path, and its events must show the rename.
func playRename(t *testing.T, r repair) {
	const link = "/dev/serialspan/meter"
	shed, server, meter := r.publishMeter()
	server.MustRun("attach", "meter")
	program := server.use(link, meter)
	r.run("publish")
	r.await("status")
	r.run("attach")
	_ = program.Close()
	server.use(link, meter)
	shed.awaitOutput("9600n81", "ports")
	server.awaitOutput("renamed", "events", "p1")
}

// publishMeter starts shed with the device "meter", and then server. Changes to the meter are recorded only once
// shed's event journal has seen it. The journal polls members and devices together, so publishMeter waits for the
// event about server.
func (r repair) publishMeter() (shed, server *recipeHost, meter *lab.TTY) {
	r.t.Helper()
	shed = r.newHost("shed")
	meter = shed.plugSerial("ttyUSB0", "C3D4E5F6")
	shed.start().MustRun("publish", "ttyUSB0", "--name", "meter", "--line", "9600n81")
	shed.WaitDevice("meter")
	server = r.member("server")
	server.WaitDevice("meter")
	shed.awaitOutput("server is online", "events")
	return shed, server, meter
}

// playGuest checks that a guest starts without access, can be granted just the console, and loses its session when
// that is revoked.
func playGuest(t *testing.T, r repair) {
	const link = "/dev/serialspan/switch"
	shed, server, meter := r.publishMeter()
	console := shed.plugSerial("ttyUSB1", "B2C3D4E5")
	ids := strings.NewReplacer("SHED-NODEID", runningID(t, shed.Client()).String(), "SERVER-NODEID", runningID(t, server.Client()).String())
	shed.configure(ids.Replace(r.Blocks[0].Text))
	shed.awaitOutput("default_allow", "ports")
	guest := r.member("guest")
	guest.wantRefused("meter")

	withGuest := strings.ReplaceAll(ids.Replace(r.Blocks[1].Text), "GUEST-NODEID", runningID(t, guest.Client()).String())
	shed.configure(withGuest)
	guest.WaitDevice("switch")
	r.run("attach")
	guest.use(link, console)
	guest.wantRefused("meter")
	server.MustRun("attach", "meter")
	server.use("/dev/serialspan/meter", meter)

	shed.configure(strings.Replace(withGuest, ", guest]", "]", 1))
	wait.Until(t, "the end of the guest's session", func() bool {
		sessions, err := shed.Client().Sessions(t.Context())
		return err == nil && !slices.ContainsFunc(sessions, func(s client.Session) bool { return s.Device == "switch" })
	})
	guest.wantRefused("switch")
}

// system is the host shed running Debian, with the service installed and a Z-Wave stick that has no serial number.
type system struct {
	installedMachine
	stick *lab.TTY
}

// newSystem boots a fresh installation of shed on the board with the given serial number.
func (r repair) newSystem(board string) system {
	r.t.Helper()
	stick := lab.NewTTY(r.t)
	s := system{installedMachine{debian.Start(r.t, r.network.Host("shed"), map[string]string{"/dev/ttyACM0": stick.Path}), r.t}, stick}
	s.MustRun("sh", "-c", plugIn)
	s.MustRun("sh", "-ec", `mount -t tmpfs tmpfs /sys/firmware
mkdir -p /sys/firmware/devicetree/base
echo $0 >/sys/firmware/devicetree/base/serial-number
echo $1 | md5sum | cut -c-32 >/run/new-id
mount --bind /run/new-id /etc/machine-id`, board, rand.Text())
	s.Copy(lab.Program(r.t), "/usr/local/bin/serialspan")
	s.MustRun("chmod", "755", "/usr/local/bin/serialspan")
	s.MustRun("/usr/local/bin/serialspan", "service", "install")
	r.shells["shed"] = s.shell
	return s
}

func (s system) shell(line string) *exec.Cmd {
	return s.Command("sh", "-c", "cd; PATH=/usr/local/bin:$PATH; "+line)
}

// Serial numbers of two boards, and the link of the system's stick on server.
const (
	firstBoard, secondBoard = "10000000a3f29c41", "10000000b7e05d62"
	zwaveLink               = "/dev/serialspan/shed-zwave"
)

// firstSystem sets up shed and server as a cluster, and uses shed's stick once from server.
func (r repair) firstSystem() (system, *recipeHost) {
	r.t.Helper()
	shed := r.newSystem(firstBoard)
	shed.Copy(r.secret, "/root/secret")
	shed.MustRun("chmod", "600", "/root/secret")
	server := r.member("server")
	shed.MustRun("/usr/local/bin/serialspan", "join", server.host.Addr.String(), "--name", "shed", "--secret-file", "/root/secret")
	shed.MustRun("sh", "-ec", "rm /root/secret; systemctl start serialspan")
	server.WaitDevice("shed-zwave")
	server.MustRun("attach", "shed-zwave")
	shed.serve(server)
	return shed, server
}

// serve checks that a program on server can exchange data with the stick.
func (s system) serve(server *recipeHost) {
	server.r.t.Helper()
	server.WaitDevice("shed-zwave")
	_ = server.use(zwaveLink, s.stick).Close()
	server.WaitDevice("shed-zwave")
}

// die powers the system off. It stops the agent first, to avoid waiting about 30 s for failure detection.
func (s system) die(server *recipeHost) {
	server.r.t.Helper()
	s.MustRun("systemctl", "stop", "serialspan")
	s.PowerOff()
	wait.Until(server.r.t, "shed to be offline", func() bool { return server.CheckDevice("shed-zwave")() != nil })
}

// playRestore restores one backup twice: on the same board, and then on another.
func playRestore(t *testing.T, r repair) {
	shed, server := r.firstSystem()
	id := runningID(t, shed.client())
	shed.MustRun("/usr/local/bin/serialspan", "publish", "shed-zwave", "--hold", "77s")
	shed.MustRun("systemctl", "stop", "serialspan") // tar fails if a file changes while it reads it
	r.run("tar -c")
	backup, err := os.ReadFile(shed.Path("/root/backup.tar.gz"))
	if err != nil {
		t.Fatal(err)
	}

	steps := r.steps
	restore := func(board string) identity.NodeID {
		shed.die(server)
		shed, r.steps = r.newSystem(board), steps
		shed.Write("/root/backup.tar.gz", string(backup))
		r.run("tar -x")
		r.run("systemctl")
		now := runningID(t, shed.client())
		server.awaitOutput(now.String(), "nodes", "--json")
		r.await("status")
		return now
	}
	wantRestored := func() {
		if now := runningID(t, shed.client()); now != id {
			t.Fatalf("shed's identity after the restore = %s, want %s", now, id)
		}
		awaitMembers(t, server.Client(), id)
		shed.serve(server)
		if ports := shed.MustRun("/usr/local/bin/serialspan", "ports"); !strings.Contains(ports, "1m17s") {
			t.Errorf("ports does not show the stored hold time of 1m17s:\n%s", ports)
		}
	}

	restore(firstBoard)
	wantRestored()

	standIn := restore(secondBoard)
	if status, _ := shed.Run("/usr/local/bin/serialspan", "status"); !strings.Contains(status, "identity-replaced") {
		t.Errorf("status on different hardware does not report identity-replaced:\n%s", status)
	}
	r.fill("STANDIN-ID", standIn.String())
	r.run("accept --board")
	r.confirm("nodes remove")
	r.confirm("nodes remove")
	wantRestored()
}

// playReinstall reinstalls a host without a backup. Its stick must be usable again, and only its old identity may
// be removed.
func playReinstall(t *testing.T, r repair) {
	shed, server := r.firstSystem()
	old := runningID(t, shed.client())
	shed.die(server)
	shed = r.newSystem(firstBoard)
	r.fill("TOKEN", invitation.FindString(r.runWith("invite", nil)))
	r.confirm("join")
	id := runningID(t, shed.client())
	r.fill("NEW-ID", id.String())
	r.fill("OLD-ID", old.String())
	r.await("status")
	r.run("accept")
	r.confirm("nodes remove")
	r.confirm("nodes remove")
	awaitMembers(t, server.Client(), id)
	shed.serve(server)
}

// playTakeOut removes a host. It must not receive the new secret, and after the uninstall no file on it may
// contain the old one.
func playTakeOut(t *testing.T, r repair) {
	shed, server := r.firstSystem()
	serverSecret := r.secret
	garage := r.member("garage")
	garage.WaitDevice("shed-zwave")
	awaitMembers(t, server.Client(), runningID(t, shed.client()), runningID(t, garage.Client()))
	old := strings.TrimSpace(shed.MustRun("/usr/local/bin/serialspan", "secret", "show"))

	r.confirm("nodes remove")
	if _, err := server.Run("secret", "rotate"); err == nil || !strings.Contains(err.Error(), "garage") {
		t.Fatalf("secret rotate before garage has removed shed = %v, want a refusal that names garage", err)
	}
	r.confirm("nodes remove")
	awaitMembers(t, garage.Client(), runningID(t, server.Client()))
	r.run("secret rotate")
	for _, file := range []string{serverSecret, r.secret} {
		wait.Until(t, "the new secret in "+file, func() bool {
			content, err := os.ReadFile(file)
			return err == nil && !strings.Contains(string(content), old)
		})
	}
	shed.MustRun("grep", "-qF", old, "/etc/serialspan/cluster.secret")

	r.run("service uninstall")
	r.run("rm")
	if left := shed.MustRun("find", "/etc", "/var", "/usr/local", "/root", "-name", "*serialspan*"); left != "" {
		t.Errorf("these files are left:\n%s", left)
	}
	if left, _ := shed.Run("grep", "-rlsF", old, "/etc", "/var", "/root", "/run"); left != "" { // grep fails if it finds nothing
		t.Errorf("the secret is left in:\n%s", left)
	}
}
