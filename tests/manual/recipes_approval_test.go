package manual

import (
	"fmt"
	"regexp"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/serialspan/serialspan/tests/internal/lab"
	"github.com/serialspan/serialspan/tests/internal/manual"
	"github.com/serialspan/serialspan/tests/internal/recipe"
	"github.com/serialspan/serialspan/tests/wait"
)

// approvalSection is the section of docs/many-sites.md that keeps copies of the image out.
const approvalSection = "Approve each site"

// playApproval sets up the hub and the image of docs/many-sites.md, and then follows approvalSection.
func playApproval(t *testing.T) {
	t.Parallel()
	lab.NeedTools(t, "unshare", "setpriv")
	sections := manual.Sections(t, manual.ManySitesPage)
	r := recipe.NewSection(t, manual.ManySitesPage, sections["Set up the hub"]+sections["Join sites unattended"]+sections[approvalSection]+
		sections["Use a board from a CI job"])
	hubs := setUpHub(r)
	server := hubs.server

	keys := r.Quoted("`(admission: .*?)` and `(allow: .*?)` under")
	allowlist := "cluster:   # existing\n  " + keys[0] + "\n  " + keys[1] + "\n"
	image, err := manual.EditConfig(hubs.siteFile, allowlist)
	if err != nil {
		t.Fatal(err)
	}
	shed := newSite(r, "shed", "192.0.2.10")
	installSite(shed, server, image)
	r.Next("systemctl start")
	newCard := func(name, address string) *serviceHost {
		card := newSite(r, name, address)
		card.Must(`cp -a "$0/etc/serialspan" /etc`, shed.Home)
		return card
	}
	garage, barn, thief := newCard("garage", "198.51.100.10"), newCard("barn", "198.18.0.10"), newCard("thief", "198.18.30.10")
	porch := newCard("porch", "198.18.40.10")
	for _, site := range []*serviceHost{shed, garage, barn, thief, porch} {
		site.Plug("ttyUSB0", newSiteMeter(t), recipe.FTDI, "P1 cable")
	}

	// The control: without allowlists, a copy of the image joins through the hub, and another through that site.
	thief.Must(`printf %s "$0" >/etc/serialspan/serialspan.yaml`, hubs.siteFile)
	thief.boot()
	server.Awaits("serialspan nodes", "thief")
	copied := startCopyAt(thief)
	thief.Awaits(onCopy+"serialspan devices", "thief-meter")
	server.Awaits("serialspan nodes", "copy")
	copied.stop(unix.SIGTERM)
	thief.stop(unix.SIGTERM)

	// A current member is listed before the restart, so it needs no approval.
	porch.boot()
	server.readMeter(porch)
	members := server.Output(r.Quoted("current members\\W+from\\s`(.*?)`")[0])
	server.EditConfig(allowlist)
	server.allow(regexp.MustCompile(`"name": "porch",\s+"id": "(\w+)"`).FindStringSubmatch(members)[1])
	server.restart()
	server.readMeter(porch)

	shed.boot()
	r.Await("status")
	shedID := approve(server, shed)

	garageID, garageIdentity := makeIdentity(garage)
	server.allow(garageID)
	garage.Must(`umask 077; printf %s "$0" >/etc/serialspan/identity; echo 'node: {identity_file: identity}' >>/etc/serialspan/serialspan.yaml`, garageIdentity)
	garage.boot()
	server.readMeter(garage)

	// The copy takes a real site's name, and still has no allowlist of its own.
	thief.hostname = "garage"
	thief.wipe()
	thief.Unplug("ttyUSB0")
	thief.boot()
	thiefID := wantKeptOut(server, thief)
	wantKeptOutOfSite(garage)

	r.Run("nodes remove")
	server.Awaits("serialspan status", "config-removed-node")
	server.Must(`sed -i "s/$0, //" /etc/serialspan/serialspan.yaml`, shedID)
	shed.Awaits("serialspan status", "identity-removed")
	server.Awaits("serialspan status", "nothing is wrong")
	if status := server.Output("serialspan status"); strings.Contains(status, shedID) || !strings.Contains(status, thiefID) {
		t.Errorf("status prints\n%s\nwant a note on the copy %s, and none on the removed site %s", status, thiefID, shedID)
	}
	shed.stop(unix.SIGTERM)
	shed.wipe()
	shed.boot()
	wantKeptOut(server, shed)

	barn.boot() // this card was written before the removal
	approve(server, barn)

	jobID, jobIdentity := makeIdentity(server)
	server.allow(jobID)
	garage.allow(jobID)
	names := r.Quoted("(?s)its own `(\\w+)`.*?Set\\s`(.*?)`.*?\\sin\\s`(\\w+)`")
	playJob(r, server, garage, fmt.Sprintf("export %s='%s' %s %s=%s,%s,%s\n", names[0], jobIdentity, names[1], names[2], hubs.serverID, hubs.spareID, garageID))

	replaceServer(hubs, garage, barn, porch)
	shed.stop(unix.SIGTERM)
	shed.resolveHubTo(spareAddress)
	shed.Must(`cp "$0/etc/serialspan/cluster.secret" /etc/serialspan`, hubs.spare.Home) // replaceServer has rotated it
	shed.boot()
	wantKeptOut(hubs.spare, shed)
}

// onCopy makes the commands that follow it use the agent of startCopyAt.
const onCopy = `export SERIALSPAN_CONFIG="$PWD/copy/serialspan.yaml"; `

// startCopyAt starts an agent with the image's secret and no allowlist, which joins through a site. It runs beside
// the site's agent, so that no NAT is in its way.
func startCopyAt(site *serviceHost) *serviceHost {
	site.Must(`mkdir copy; cp /etc/serialspan/cluster.secret copy
cat >copy/serialspan.yaml <<END
node: {name: copy, state_dir: state}
cluster: {join: [127.0.0.1]}
mesh: {listen: ":0"}
control: {socket: /run/copy.sock}
http: {listen: "off"}
devices: {publish: listed}
END`)
	agent := lab.Run(site.Recipe.T, site.Namespace, site.Home+"/serialspan", "agent", "--config", site.Home+"/copy/serialspan.yaml")
	return &serviceHost{FreshHost: site.FreshHost, agent: agent}
}

// wantKeptOutOfSite checks that a site refuses a copy of the image, and does not suggest adding it.
func wantKeptOutOfSite(site *serviceHost) {
	t := site.Recipe.T
	t.Helper()
	defer startCopyAt(site).stop(unix.SIGTERM)
	site.Awaits(onCopy+"serialspan status", "this host is not admitted")
	if seen := site.Output(onCopy + "serialspan nodes; serialspan devices"); strings.Contains(seen, site.hostname) || strings.Contains(seen, "server") {
		t.Errorf("the copy sees\n%s\nwant no other host and no device", seen)
	}
	if status := site.Output("serialspan status"); strings.Contains(status, "cluster.allow") {
		t.Errorf("the site's status prints\n%s\nwant no advice to add a host", status)
	}
}

// approve checks a new site's NodeID as the hub's note says, lists it, and reads its meter. It returns the NodeID.
func approve(server, site *serviceHost) string {
	t := server.Recipe.T
	t.Helper()
	id := awaitRefusal(server, site)

	listed := time.Now()
	server.allow(id)
	server.readMeter(site)
	took := time.Since(listed)
	t.Logf("%s was read %v after it was listed", site.hostname, took)
	if took > time.Minute {
		t.Errorf("%s was read after %v, want at most a minute", site.hostname, took)
	}
	server.Awaits("serialspan status", "nothing is wrong")
	site.Awaits("serialspan status", "nothing is wrong")
	return id
}

// awaitRefusal waits until a host and the hub both report the refusal, with the same NodeID, and returns that NodeID.
func awaitRefusal(hub, host *serviceHost) (id string) {
	hub.Recipe.T.Helper()
	wait.For(hub.Recipe.T, "the refusal of "+host.Namespace.Name, wait.Every(250*time.Millisecond, func() error {
		own := host.statusLine()
		match := regexp.MustCompile(`add its NodeID, (\w{26}), to cluster.allow`).FindStringSubmatch(own)
		if match == nil {
			return fmt.Errorf("its status prints %s", own)
		}
		id = match[1]
		note := fmt.Sprintf(`host %[1]s: it tries to join from [\d.]+:\d+ under the unverified name "%[2]s".* add %[1]s to cluster.allow`, id, host.hostname)
		if status := hub.statusLine(); !regexp.MustCompile(note).MatchString(status) {
			return fmt.Errorf("the hub's status prints %s", status)
		}
		return nil
	}))
	return id
}

// wantKeptOut checks that the hub refuses a host, and that neither learns of the other. It returns the host's NodeID.
func wantKeptOut(hub, host *serviceHost) string {
	t := hub.Recipe.T
	t.Helper()
	id := awaitRefusal(hub, host)
	if nodes := hub.Output("serialspan nodes --json"); strings.Contains(nodes, id) {
		t.Errorf("the hub lists the refused host %s:\n%s", id, nodes)
	}
	seen := host.Output("serialspan nodes --json; serialspan devices --json")
	for _, other := range regexp.MustCompile(`"(?:node_)?id": "(\w+)"`).FindAllStringSubmatch(seen, -1) {
		if other[1] != id {
			t.Errorf("the refused host knows the host %s:\n%s", other[1], seen)
		}
	}
	return id
}

// statusLine returns the output of status without its line breaks.
func (h *serviceHost) statusLine() string {
	return strings.Join(strings.Fields(h.Output("serialspan status")), " ")
}

// allow adds a NodeID to cluster.allow, which is the file's only "allow" with this indentation.
func (h *serviceHost) allow(id string) {
	h.Must(`sed -i "s/^  allow: \[/&$0, /" /etc/serialspan/serialspan.yaml; serialspan config check`, id)
}

// wipe leaves only the files of the image. The agent must not be running.
func (h *serviceHost) wipe() { h.Must("rm -r /var/lib/serialspan") }
