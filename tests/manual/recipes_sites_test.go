package manual

import (
	"fmt"
	"net/netip"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/serialspan/serialspan/tests/internal/lab"
	"github.com/serialspan/serialspan/tests/internal/manual"
	"github.com/serialspan/serialspan/tests/internal/recipe"
	"github.com/serialspan/serialspan/tests/wait"
)

// siteReading is the reading that every simulated meter sends.
const siteReading = "1-0:1.7.0(00.424*kW)"

// playManySites follows docs/many-sites.md on a cloud server and three sites behind symmetric NAT.
func playManySites(t *testing.T) {
	t.Parallel()
	lab.NeedTools(t, "unshare", "setpriv", "wget")
	page, err := os.ReadFile(filepath.Join(lab.Root(t), manual.ManySitesPage))
	if err != nil {
		t.Fatal(err)
	}
	approval := manual.Sections(t, manual.ManySitesPage)[approvalSection]
	r := recipe.NewSection(t, manual.ManySitesPage, strings.Replace(string(page), approval, "", 1))

	hubs := setUpHub(r)
	server := hubs.server
	shed, garage, barn := newSite(r, "shed", "192.0.2.10"), newSite(r, "garage", "198.51.100.10"), newSite(r, "barn", "198.18.0.10")
	shed.PlugNumbered("ttyUSB0", newSiteMeter(t), recipe.FTDI, "P1 cable", "BG00Q7KD")
	garage.Plug("ttyUSB0", newSiteMeter(t), recipe.FTDI, "P1 cable")
	barn.Plug("ttyUSB0", newSiteMeter(t), "067b:2303", "USB-Serial Controller")

	installSite(shed, server, hubs.siteFile)
	for _, clone := range []*serviceHost{garage, barn} {
		clone.Must(`cp -a "$0/etc/serialspan" /etc`, shed.Home)
		clone.boot()
	}
	r.Next("systemctl start")
	shed.boot()
	r.Run("wait")
	r.Await("status barn")
	r.Await("ports barn")

	worker := startWorker(r, server)
	worker.awaitReadings("shed", "garage")
	barn.Must(`sed -i 's/0403/067b/; s/6001/2303/' /etc/serialspan/serialspan.yaml`)
	worker.awaitReadings("barn")
	server.restart()
	worker.awaitReadings("shed", "garage", "barn")
	shed.stop(unix.SIGKILL)
	worker.awaitReadings("garage", "barn")
	shed.boot()
	worker.awaitReadings("shed")

	target := regexp.MustCompile(`targets: \["(.*)"\]`).FindStringSubmatch(r.Texts("yaml prometheus")[0])[1]
	server.Awaits("wget --no-proxy -qO- http://"+target+"/metrics | grep ^serialspan_cluster", `"barn-meter"`)

	playJob(r, server, garage, "")
	server.Awaits("serialspan status", "nothing is wrong")

	shed = replaceBoard(server, shed, worker)
	replaceServer(hubs, shed, garage, barn)
}

// siteHubs is the result of the section "Set up the hub".
type siteHubs struct {
	server, spare     *serviceHost // the spare is not running
	serverID, spareID string
	spareIdentity     string
	siteFile          string // site.yaml, with the NodeIDs filled in
}

// setUpHub plays the section "Set up the hub".
func setUpHub(r *recipe.Recipe) siteHubs {
	port, err := strconv.Atoi(r.Quoted(`UDP port (\d+)`)[0])
	if err != nil {
		r.T.Fatal(err)
	}
	h := siteHubs{server: newServer(r, "server", serverAddress, port), spare: newServer(r, "spare", spareAddress, port)}

	r.Run("init")
	r.Next("systemctl start")
	h.server.boot()
	h.serverID = firstNodeID.FindStringSubmatch(r.RunWith("nodes", nil))[1]
	h.spareID, h.spareIdentity = makeIdentity(h.spare)
	nodeIDs := strings.NewReplacer("SERVER-NODEID", h.serverID, "SPARE-NODEID", h.spareID)
	h.server.EditConfig(nodeIDs.Replace(r.Texts("yaml config")[0]))
	r.Next("systemctl restart")
	h.server.restart()

	h.siteFile = nodeIDs.Replace(r.Texts("yaml config")[1])
	return h
}

// installSite checks site.yaml, and installs it and the server's secret on the page's first site.
func installSite(shed, server *serviceHost, siteFile string) {
	r := shed.Recipe
	shed.Must(`printf %s "$0" >site.yaml`, siteFile)
	check := r.Quoted("Check the file with `(.*?)`")[0]
	shed.Must(strings.Replace(check, "site.yaml", `"$PWD/site.yaml"`, 1)) // the wrapper starts serialspan in /
	shed.Must(`cp "$0/etc/serialspan/cluster.secret" .`, server.Home)
	r.Run("install")
	r.Run("install")
}

// The public addresses of the server and of its replacement.
const serverAddress, spareAddress = "203.0.113.10", "198.18.20.10"

// firstNodeID finds a NodeID in the output of a command with --json.
var firstNodeID = regexp.MustCompile(`"id": "(\w+)"`)

// makeIdentity creates an identity, and returns its NodeID and the output that the manual says to keep.
func makeIdentity(h *serviceHost) (nodeID, output string) {
	output = h.Output("serialspan identity new")
	return regexp.MustCompile(`# NodeID (\w+)`).FindStringSubmatch(output)[1], output
}

// replaceBoard moves the site's adapter to a new board with the same image and hostname, and follows the server's advice.
func replaceBoard(server, old *serviceHost, worker exampleWorker) *serviceHost {
	old.stop(unix.SIGKILL)
	board := newSite(server.Recipe, "board", "198.18.30.10")
	board.hostname = old.hostname
	board.Must(`cp -a "$0/etc/serialspan" /etc`, old.Home)
	board.PlugNumbered("ttyUSB0", newSiteMeter(server.Recipe.T), recipe.FTDI, "P1 cable", "BG00Q7KD")
	board.boot()
	var advice string
	wait.For(server.Recipe.T, "the command that removes the old member", func() error {
		status := server.statusLine()
		if advice = regexp.MustCompile(`serialspan nodes remove \w{26}`).FindString(status); advice == "" {
			return fmt.Errorf("status prints %s", status)
		}
		return nil
	})
	server.Must(advice + " --yes")
	worker.awaitReadings(old.hostname)
	server.Awaits("serialspan status", "nothing is wrong")
	return board
}

// replaceServer starts the spare identity at a different address, removes the old server, and rotates the secret.
func replaceServer(hubs siteHubs, sites ...*serviceHost) {
	old, spare := hubs.server, hubs.spare
	old.stop(unix.SIGKILL)
	spare.Must(`cp -a "$0/etc/serialspan" /etc; sed -i 's/name: "server"/name: spare\n  identity_file: identity/' /etc/serialspan/serialspan.yaml
umask 077; printf %s "$1" >/etc/serialspan/identity`, old.Home, hubs.spareIdentity)
	spare.boot()
	for _, site := range sites {
		site.resolveHubTo(spareAddress)
	}

	readAll := func() {
		for _, site := range sites {
			spare.readMeter(site)
		}
	}
	readAll()

	spare.Must("serialspan nodes remove --yes " + hubs.serverID)
	for _, site := range sites {
		spare.Awaits("serialspan status "+site.hostname, "config-removed-node")
	}
	spare.Must("serialspan secret rotate")
	readAll()
}

// playJob runs the page's CI job as an ordinary user. Its program exchanges a line with the board. The shell
// commands in variables run before the job.
func playJob(r *recipe.Recipe, server, garage *serviceHost, variables string) {
	board := lab.NewTTY(r.T)
	var answering sync.WaitGroup
	answering.Go(func() {
		var request string
		if _, err := fmt.Fscanln(board, &request); err == nil {
			_, _ = fmt.Fprintln(board, request, "passed") // the job fails if this write does
		}
	})
	defer answering.Wait()
	defer func() { _ = board.SetDeadline(time.Now()) }()

	garage.Plug("ttyUSB1", board.Path, "1a86:7523", "USB Serial")
	garage.Awaits("serialspan ports", "ttyUSB1")
	r.Run("publish")

	const program = `#!/bin/sh
exec 3<>"$1"; echo selftest >&3; read -r answer <&3; test "$answer" = "selftest passed"`
	ci, secret := newSite(r, "ci", "198.19.0.10"), strings.TrimSpace(server.Output("serialspan secret show"))
	ci.Must(`mkdir -m 777 /run/job /run/job/tmp; install "$0" /run/job/serialspan; rm /dev/ptmx; mknod -m 666 /dev/ptmx c 5 2`, lab.Program(r.T))
	runJob := func(program string, wantCode int) {
		ci.Must(`cd /run/job; echo "$0" >test-firmware; chmod 755 test-firmware; code=0
setpriv --reuid 65534 --regid 65534 --clear-groups env -i --default-signal=INT HOME=/run/job TMPDIR=/run/job/tmp PATH=/run/job:/usr/bin:/bin SERIALSPAN_SECRET="$1" \
	sh -ec 'export JOB=$$; '"$2" >log 2>&1 || code=$? # an agent that is left behind would keep a pipe open
cat log; echo "the job has exited with $code, and left: $(ls tmp)"
test $code = $3; test -z "$(find tmp -name cluster.secret)"`, program, secret, variables+r.Texts("sh job")[0], strconv.Itoa(wantCode))
		server.Awaits(`serialspan nodes >nodes && ! grep -w ci nodes && echo is-unlisted`, "is-unlisted")
	}

	runJob(program, 0)
	runJob("#!/bin/sh\nexit 7", 7)
	for _, signal := range []string{"INT", "TERM"} { // a CI system cancels the job
		runJob("#!/bin/sh\nkill -"+signal+" $JOB; exec sleep 60", 1)
	}
}

// serviceHost is a host with its own hostname. Its boot and stop methods replace the system service.
type serviceHost struct {
	recipe.FreshHost
	hostname string
	agent    *lab.Process
}

func newServiceHost(r *recipe.Recipe, name string) *serviceHost {
	h := &serviceHost{FreshHost: recipe.NewFreshHost(r, name), hostname: name}
	h.Must(`echo "$0" >/etc/machine-id`, name)
	h.resolveHubTo(serverAddress)
	return h
}

// resolveHubTo simulates the hub's DNS record with /etc/hosts.
func (h *serviceHost) resolveHubTo(address string) {
	h.Must(`echo "$0 hub.example.com" >/etc/hosts`, address)
}

func newServer(r *recipe.Recipe, name, publicAddress string, port int) *serviceHost {
	r.Network.AddSiteAt(r.T, name, lab.OneToOne, netip.MustParseAddr(publicAddress)).ForwardUDP(r.T, port, port)
	return newServiceHost(r, name)
}

func newSite(r *recipe.Recipe, name, publicAddress string) *serviceHost {
	r.Network.AddSiteAt(r.T, name, lab.Symmetric, netip.MustParseAddr(publicAddress))
	return newServiceHost(r, name)
}

func (h *serviceHost) boot() {
	h.agent = lab.Run(h.Recipe.T, h.Namespace, "unshare", "--uts", "sh", "-ec", `hostname $0; exec "$1/serialspan" agent`, h.hostname, h.Home)
	h.Must("serialspan wait --timeout 2m")
}

func (h *serviceHost) restart() {
	h.stop(unix.SIGTERM)
	h.boot()
}

// readMeter waits until this host gets a reading from a site's meter.
func (h *serviceHost) readMeter(site *serviceHost) {
	h.Awaits("serialspan run "+site.hostname+"-meter -- head -n2 {}", siteReading)
}

// stop sends a signal to the agent, and waits until it has exited.
func (h *serviceHost) stop(signal unix.Signal) {
	if err := unix.Kill(h.agent.PID, signal); err != nil {
		h.Recipe.T.Fatal(err)
	}
	wait.For(h.Recipe.T, "the end of the agent on "+h.Namespace.Name, func() error {
		var info unix.Siginfo
		if err := unix.Waitid(unix.P_PID, h.agent.PID, &info, unix.WEXITED|unix.WNOWAIT|unix.WNOHANG, nil); info.Signo == 0 {
			return fmt.Errorf("it is still running (%v)", err)
		}
		return nil
	})
}

// newSiteMeter returns the path of a meter that sends five readings a second.
func newSiteMeter(t *testing.T) string {
	meter := lab.NewTTY(t)
	var sending sync.WaitGroup
	sending.Go(func() {
		for t.Context().Err() == nil {
			_, _ = fmt.Fprint(meter, siteReading+"\r\n") // fails when the test ends
			lab.Pass(t, 200*time.Millisecond)
		}
	})
	t.Cleanup(func() {
		_ = meter.SetDeadline(time.Now())
		sending.Wait()
	})
	return meter.Path
}

// exampleWorker is the running program of cmd/internal/worker.
type exampleWorker struct {
	*lab.Process
	t *testing.T
}

// startWorker builds the example worker as documented, and starts it with the page's next command.
func startWorker(r *recipe.Recipe, h *serviceHost) exampleWorker {
	h.Install("worker", lab.Built(r.T, "worker", func(path string) *exec.Cmd {
		return lab.Go(r.T, "build", "-o", path, r.Quoted("`go build (.*?)`")[0])
	}))
	s := r.Next("worker")
	w := exampleWorker{lab.Run(r.T, nil, "nsenter", r.Shells[s.Machine](s.Command).Args[1:]...), r.T}
	wait.For(r.T, s.Command, func() error { return s.Compare(w.Output()) })
	return w
}

// awaitReadings waits for three more readings from each site, and checks that none is damaged.
func (w exampleWorker) awaitReadings(sites ...string) {
	w.t.Helper()
	before := len(w.Output())
	for _, site := range sites {
		wait.For(w.t, "readings from "+site, func() error {
			if n := strings.Count(w.Output()[before:], "\n"+site+"-meter: "); n < 3 {
				return fmt.Errorf("the worker has printed %d", n)
			}
			return nil
		})
	}
	for _, m := range regexp.MustCompile(`(?m)^\w+-meter: (.*)\n`).FindAllStringSubmatch(w.Output(), -1) {
		if m[1] != strconv.Quote(siteReading) {
			w.t.Fatalf("the worker printed %q, want the reading %q", m[0], siteReading)
		}
	}
}
