package tests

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
	r := newSection(t, manual.ManySitesPage, string(page))
	port, err := strconv.Atoi(r.quoted(`UDP port (\d+)`)[0])
	if err != nil {
		t.Fatal(err)
	}

	server, spare := newServer(r, "server", serverAddress, port), newServer(r, "spare", spareAddress, port)
	shed, garage, barn := newSite(r, "shed", "192.0.2.10"), newSite(r, "garage", "198.51.100.10"), newSite(r, "barn", "198.18.0.10")
	shed.plugNumbered("ttyUSB0", newSiteMeter(t), ftdi, "P1 cable", "BG00Q7KD")
	garage.plug("ttyUSB0", newSiteMeter(t), ftdi, "P1 cable")
	barn.plug("ttyUSB0", newSiteMeter(t), "067b:2303", "USB-Serial Controller")

	r.run("init")
	r.next("systemctl start")
	server.boot()
	serverID := firstNodeID.FindStringSubmatch(r.runWith("nodes", nil))[1]
	spareID, seed := makeSpareIdentity(spare)
	nodeIDs := strings.NewReplacer("SERVER-NODEID", serverID, "SPARE-NODEID", spareID)
	const writeConfig = `printf %s "$0" >"$1"`
	server.must(writeConfig, nodeIDs.Replace(r.texts("yaml config")[0]), "/etc/serialspan/serialspan.yaml")
	r.next("systemctl restart")
	server.stop(unix.SIGTERM)
	server.boot()

	shed.must(writeConfig, nodeIDs.Replace(r.texts("yaml config")[1]), "site.yaml")
	shed.must(`cp "$0/etc/serialspan/cluster.secret" .`, server.home)
	r.run("install")
	r.run("install")
	for _, clone := range []*serviceHost{garage, barn} {
		clone.must(`cp -a "$0/etc/serialspan" /etc`, shed.home)
		clone.boot()
	}
	r.next("systemctl start")
	shed.boot()
	r.run("wait")
	r.await("status barn")
	r.await("ports barn")

	worker := startWorker(r, server)
	worker.awaitReadings("shed", "garage")
	barn.must(`sed -i 's/0403/067b/; s/6001/2303/' /etc/serialspan/serialspan.yaml`)
	worker.awaitReadings("barn")
	server.stop(unix.SIGTERM)
	server.boot()
	worker.awaitReadings("shed", "garage", "barn")
	shed.stop(unix.SIGKILL)
	worker.awaitReadings("garage", "barn")
	shed.boot()
	worker.awaitReadings("shed")

	target := regexp.MustCompile(`targets: \["(.*)"\]`).FindStringSubmatch(r.texts("yaml prometheus")[0])[1]
	server.awaits("wget --no-proxy -qO- http://"+target+"/metrics | grep ^serialspan_cluster", `"barn-meter"`)

	playJob(r, server, garage)
	server.awaits("serialspan status", "nothing is wrong")

	shed = replaceBoard(server, shed, worker)
	replaceServer(server, serverID, spare, seed, shed, garage, barn)
}

// The public addresses of the server and of its replacement.
const serverAddress, spareAddress = "203.0.113.10", "198.18.20.10"

// firstNodeID finds a NodeID in the output of a command with --json.
var firstNodeID = regexp.MustCompile(`"id": "(\w+)"`)

// makeSpareIdentity creates an identity, and returns its NodeID and the seed line that the manual says to back up.
// It then wipes the host and changes its machine ID.
func makeSpareIdentity(h *serviceHost) (nodeID, seed string) {
	h.must("serialspan init --name spare")
	h.boot()
	nodeID = firstNodeID.FindStringSubmatch(h.output("serialspan nodes --json"))[1]
	seed = h.output("grep ^seed /var/lib/serialspan/identity")
	h.stop(unix.SIGTERM)
	h.must("rm -r /etc/serialspan /var/lib/serialspan; echo replacement >/etc/machine-id")
	return nodeID, seed
}

// replaceBoard moves the site's adapter to a new board with the same image and hostname, and follows the server's advice.
func replaceBoard(server, old *serviceHost, worker exampleWorker) *serviceHost {
	old.stop(unix.SIGKILL)
	board := newSite(server.r, "board", "198.18.30.10")
	board.hostname = old.hostname
	board.must(`cp -a "$0/etc/serialspan" /etc`, old.home)
	board.plugNumbered("ttyUSB0", newSiteMeter(server.r.t), ftdi, "P1 cable", "BG00Q7KD")
	board.boot()
	var advice string
	wait.For(server.r.t, "the command that removes the old member", func() error {
		status := strings.Join(strings.Fields(server.output("serialspan status")), " ")
		if advice = regexp.MustCompile(`serialspan nodes remove \w{26}`).FindString(status); advice == "" {
			return fmt.Errorf("status prints %s", status)
		}
		return nil
	})
	server.must(advice + " --yes")
	worker.awaitReadings(old.hostname)
	server.awaits("serialspan status", "nothing is wrong")
	return board
}

// replaceServer starts the spare identity at a different address, removes the old server, and rotates the secret.
func replaceServer(old *serviceHost, oldID string, spare *serviceHost, seed string, sites ...*serviceHost) {
	old.stop(unix.SIGKILL)
	spare.must(`cp -a "$0/etc/serialspan" /etc; sed -i 's/name: server/name: spare/' /etc/serialspan/serialspan.yaml
mkdir /var/lib/serialspan; umask 077; printf %s "$1" >/var/lib/serialspan/identity`, old.home, seed)
	spare.boot()
	for _, site := range sites {
		site.resolveHubTo(spareAddress)
	}

	readAll := func() {
		for _, site := range sites {
			spare.awaits("serialspan run "+site.hostname+"-meter -- head -n2 {}", siteReading)
		}
	}
	readAll()

	spare.must("serialspan nodes remove --yes " + oldID)
	for _, site := range sites {
		spare.awaits("serialspan status "+site.hostname, "config-removed-node")
	}
	spare.must("serialspan secret rotate")
	readAll()
}

// playJob runs the page's CI job as an ordinary user. Its program exchanges a line with the board.
func playJob(r *recipe, server, garage *serviceHost) {
	board := lab.NewTTY(r.t)
	var answering sync.WaitGroup
	answering.Go(func() {
		var request string
		if _, err := fmt.Fscanln(board, &request); err == nil {
			_, _ = fmt.Fprintln(board, request, "passed") // the job fails if this write does
		}
	})
	defer answering.Wait()
	defer func() { _ = board.SetDeadline(time.Now()) }()

	garage.plug("ttyUSB1", board.Path, "1a86:7523", "USB Serial")
	garage.awaits("serialspan ports", "ttyUSB1")
	r.run("publish")

	const program = `#!/bin/sh
exec 3<>"$1"; echo selftest >&3; read -r answer <&3; test "$answer" = "selftest passed"`
	ci, secret := newSite(r, "ci", "198.19.0.10"), strings.TrimSpace(server.output("serialspan secret show"))
	ci.must(`mkdir -m 777 /run/job /run/job/tmp; install "$0" /run/job/serialspan; rm /dev/ptmx; mknod -m 666 /dev/ptmx c 5 2`, lab.Program(r.t))
	runJob := func(program string, wantCode int) {
		ci.must(`cd /run/job; echo "$0" >test-firmware; chmod 755 test-firmware; code=0
setpriv --reuid 65534 --regid 65534 --clear-groups env -i --default-signal=INT HOME=/run/job TMPDIR=/run/job/tmp PATH=/run/job:/usr/bin:/bin SERIALSPAN_SECRET="$1" \
	sh -ec 'export JOB=$$; '"$2" >log 2>&1 || code=$? # an agent that is left behind would keep a pipe open
cat log; echo "the job has exited with $code, and left: $(ls tmp)"
test $code = $3; test -z "$(find tmp -name cluster.secret)"`, program, secret, r.texts("sh job")[0], strconv.Itoa(wantCode))
		server.awaits(`serialspan nodes >nodes && ! grep -w ci nodes && echo is-unlisted`, "is-unlisted")
	}

	runJob(program, 0)
	runJob("#!/bin/sh\nexit 7", 7)
	for _, signal := range []string{"INT", "TERM"} { // a CI system cancels the job
		runJob("#!/bin/sh\nkill -"+signal+" $JOB; exec sleep 60", 1)
	}
}

// texts returns the blocks with a label, in the page's order.
func (r *recipe) texts(label string) (texts []string) {
	for _, b := range r.Blocks {
		if b.Label == label {
			texts = append(texts, b.Text)
		}
	}
	return texts
}

// serviceHost is a host with its own hostname. Its boot and stop methods replace the system service.
type serviceHost struct {
	freshHost
	hostname string
	agent    *lab.Process
}

func newServiceHost(r *recipe, name string) *serviceHost {
	h := &serviceHost{freshHost: newFreshHost(r, name), hostname: name}
	h.must(`echo "$0" >/etc/machine-id`, name)
	h.resolveHubTo(serverAddress)
	return h
}

// resolveHubTo simulates the hub's DNS record with /etc/hosts.
func (h *serviceHost) resolveHubTo(address string) {
	h.must(`echo "$0 hub.example.com" >/etc/hosts`, address)
}

func newServer(r *recipe, name, publicAddress string, port int) *serviceHost {
	r.network.AddSiteAt(r.t, name, lab.OneToOne, netip.MustParseAddr(publicAddress)).ForwardUDP(r.t, port, port)
	return newServiceHost(r, name)
}

func newSite(r *recipe, name, publicAddress string) *serviceHost {
	r.network.AddSiteAt(r.t, name, lab.Symmetric, netip.MustParseAddr(publicAddress))
	return newServiceHost(r, name)
}

func (h *serviceHost) boot() {
	h.agent = lab.Run(h.r.t, h.host, "unshare", "--uts", "sh", "-ec", `hostname $0; exec "$1/serialspan" agent`, h.hostname, h.home)
	h.must("serialspan wait --timeout 2m")
}

// stop sends a signal to the agent, and waits until it has exited.
func (h *serviceHost) stop(signal unix.Signal) {
	if err := unix.Kill(h.agent.PID, signal); err != nil {
		h.r.t.Fatal(err)
	}
	wait.For(h.r.t, "the end of the agent on "+h.host.Name, func() error {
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
func startWorker(r *recipe, h *serviceHost) exampleWorker {
	h.install("worker", lab.Built(r.t, "worker", func(path string) *exec.Cmd {
		return lab.Go(r.t, "build", "-o", path, r.quoted("`go build (.*?)`")[0])
	}))
	s := r.next("worker")
	w := exampleWorker{lab.Run(r.t, nil, "nsenter", r.shells[s.machine](s.command).Args[1:]...), r.t}
	wait.For(r.t, s.command, func() error { return s.compare(w.Output()) })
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
