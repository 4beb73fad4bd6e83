package homeassistant

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/serialspan/serialspan/tests/internal/lab"
	"github.com/serialspan/serialspan/tests/internal/recipe"
	"github.com/serialspan/serialspan/tests/wait"
)

const (
	printerPort = "/dev/serialspan/workshop-printer"
	printOutage = 40 * time.Second
	printMoves  = 500
)

// TestToolOctoPrint cuts the network during a print. With the manual's settings, each move must arrive once and in
// order, also in the control with ser2net and socat. With its default timeouts, OctoPrint abandons the print.
func TestToolOctoPrint(t *testing.T) {
	t.Parallel()
	lab.NeedTools(t, "ser2net", "socat", "curl")
	program := octoPrintEnvironment.program(t, "octoprint")
	configure := quote(t, "deploy/kubernetes/examples/octoprint.yaml", `(?s)(configure\(\).*?)\n *volumeMounts`)
	withDefaultTimeouts := regexp.MustCompile(`.*maxCommunicationTimeouts.*`).ReplaceAllString(configure, "")

	for name, scene := range map[string]struct {
		connect   func(shed, server *recipe.Host)
		configure string
		survives  bool
	}{
		"serialspan":                   {attachPrinter, configure, true},
		"ser2net":                      {forwardPrinter, configure, true},
		"serialspan, default timeouts": {attachPrinter, withDefaultTimeouts, false},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			printer := newMarlin(t)
			shed, server := newToolHosts(t)
			shed.Plug("ttyUSB0", printer.tty.Path, "1a86:7523", "USB Serial")
			scene.connect(shed, server)
			o := startOctoPrint(t, server, program, scene.configure)
			o.awaitState("Operational")

			want := o.print()
			printer.awaitMoves(t, 20)
			began := time.Now()
			mend := server.Recipe.Network.Cut(t, shed.Namespace, lab.Drop)
			if !scene.survives {
				wait.For(t, "OctoPrint to give up, as the manual warns", o.isInState("Offline after error"))
				t.Logf("OctoPrint abandoned the print after %.0f s", time.Since(began).Seconds())
				return
			}
			lab.Pass(t, printOutage)
			if len(printer.moves()) == printMoves {
				t.Fatal("the print ended before the outage began")
			}
			mend()

			o.awaitState("Operational")
			printer.awaitMoves(t, printMoves) // each timeout puts OctoPrint one more line ahead of the printer
			t.Logf("the print ended %.0f s after the outage", (time.Since(began) - printOutage).Seconds())
			if got := printer.moves(); !slices.Equal(got, want) {
				t.Errorf("the printer moved to %v, want 1 to %d", got, printMoves)
			}
		})
	}
}

// attachPrinter provides printerPort through SerialSpan.
func attachPrinter(shed, server *recipe.Host) {
	profile := quote(shed.Recipe.T, "docs/devices.md", "A 3D printer needs .?`profile: (.*?)`")
	shed.Launch().MustRun("publish", "ttyUSB0", "--name", "workshop-printer", "--profile", profile)
	server.Launch().WaitDevice("workshop-printer")
	server.MustRun("attach", "workshop-printer")
}

// forwardPrinter provides printerPort through ser2net and socat.
func forwardPrinter(shed, server *recipe.Host) {
	const config = `connection: &printer
  accepter: tcp,7000
  connector: serialdev(nouucplock),/dev/ttyUSB0,115200n81,local
  options: {chardelay: false}
`
	t := shed.Recipe.T
	lab.Run(t, shed.Namespace, "nsenter", shed.Enter("ser2net", "-n", "-d", "-c", lab.WriteTemp(t, config))...)
	server.Must("mkdir $0", filepath.Dir(printerPort))
	lab.Run(t, server.Namespace, "nsenter", server.Enter(
		"socat", "PTY,rawer,link="+printerPort, fmt.Sprintf("TCP:%v:7000,nodelay,retry=100,interval=0.2", shed.Namespace.Addr))...)
	server.Must("until [ -e $0 ]; do sleep 0.1; done", printerPort)
}

// octoPrint is a running OctoPrint.
type octoPrint struct {
	t    *testing.T
	api  *api
	host *recipe.Host
}

// startOctoPrint runs the script of the example's init container, and then starts OctoPrint.
func startOctoPrint(t *testing.T, host *recipe.Host, program, configure string) *octoPrint {
	const key = "0123456789ABCDEF0123456789ABCDEF"
	dir := t.TempDir()
	settings := fmt.Sprintf("{api: {key: %q}, server: {firstRun: false}}", key)
	if err := os.WriteFile(filepath.Join(dir, "config.yaml"), []byte(settings), 0o600); err != nil {
		t.Fatal(err)
	}
	host.Install("octoprint", "'"+program+"'")
	host.Must("PRINTER_PORT=$0 AUTOCONNECT=true BASE=$1\n"+strings.ReplaceAll(configure, "/octoprint/octoprint", `"$BASE"`), printerPort, dir)

	// It listens at the address that the client of Home Assistant's API uses.
	lab.Run(t, host.Namespace, "nsenter", host.Enter(
		program, "--basedir", dir, "serve", "--iknowwhatimdoing", "--host", "127.0.0.1", "--port", "8123")...)
	o := &octoPrint{t: t, api: newAPI(host.Namespace), host: host}
	o.api.token = key
	return o
}

func (o *octoPrint) isInState(want string) func() error {
	return wait.Every(500*time.Millisecond, func() error {
		var job struct{ State, Error string }
		if err := o.api.request(o.t.Context(), "GET", "/api/job", nil, &job); err != nil {
			return err
		}
		if job.State != want {
			return fmt.Errorf("OctoPrint's state is %+v", job)
		}
		return nil
	})
}

func (o *octoPrint) awaitState(want string) {
	o.t.Helper()
	wait.For(o.t, "OctoPrint to be "+want, o.isInState(want))
}

// print starts a print, and returns the X coordinate of each of its moves.
func (o *octoPrint) print() (moves []int) {
	job := []byte("G28\n")
	for x := 1; x <= printMoves; x++ {
		job, moves = fmt.Appendf(job, "G1 X%d\n", x), append(moves, x)
	}
	if err := os.WriteFile(filepath.Join(o.host.Home, "job.gcode"), job, 0o644); err != nil {
		o.t.Fatal(err)
	}
	o.host.Must(`curl --silent --show-error --fail-with-body --noproxy '*' --header "X-Api-Key: $0" --form file=@job.gcode --form print=true $1`,
		o.api.token, origin+"/api/files/local")
	return moves
}
