package main

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"net/netip"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"
	"unicode/utf8"

	"go.uber.org/goleak"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/cmd/serialspan/internal/control"
	"github.com/serialspan/serialspan/cmd/serialspan/internal/control/controltest"
	"github.com/serialspan/serialspan/configs"
	"github.com/serialspan/serialspan/mesh/identity"
	"github.com/serialspan/serialspan/registry"
	"github.com/serialspan/serialspan/tests/wait"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// buffer is a bytes.Buffer that is safe for concurrent use.
type buffer struct {
	mu sync.Mutex
	b  bytes.Buffer
}

func (b *buffer) Write(p []byte) (int, error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.b.Write(p)
}

func (b *buffer) String() string {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.b.String()
}

// result holds a command's exit code, stdout and stderr.
type result struct {
	code     int
	out, err string
}

// command runs the CLI in-process with the given stdin and arguments.
func command(t *testing.T, in string, args ...string) result {
	t.Helper()
	var out, errOut buffer
	a := &app{in: strings.NewReader(in), out: &out, err: &errOut}
	code := a.run(t.Context(), args)
	return result{code, out.String(), errOut.String()}
}

// serve runs the control server of an agent and returns its socket.
func serve(t *testing.T, agent control.Agent) string {
	t.Helper()
	if used, ok := agent.(interface{ Close() }); ok {
		t.Cleanup(used.Close)
	}

	socket := filepath.Join(t.TempDir(), "agent.sock")
	ctx, cancel := context.WithCancel(context.Background())
	listening, ended := make(chan struct{}), make(chan error, 1)
	go func() {
		ended <- control.Run(ctx, control.Config{Agent: agent, Socket: socket, OnListening: func() { close(listening) }})
	}()
	select {
	case <-listening:
	case err := <-ended:
		t.Fatal(err)
	}

	t.Cleanup(func() {
		cancel()
		if err := wait.Receive(t, "the goroutine to end", ended); err != nil {
			t.Error(err)
		}
	})
	return socket
}

func newAgentWithDevices() *controltest.Agent {
	agent := &controltest.Agent{}
	agent.AddDevice(client.Device{Device: registry.Device{Name: "garage-zwave", Kind: "zwave", Profile: "zwave-500", State: client.DeviceInUse, Line: "115200n81", Hardware: registry.Hardware{VID: "0658", PID: "0200", Port: "1-1.2"}}, Node: "garage", NodeID: controltest.ID(2), User: "server"})
	agent.AddDevice(client.Device{Device: registry.Device{Name: "meter", Kind: "serial", Product: "FT232R USB UART", State: client.DeviceAway, Detail: "unplugged"}, Node: "shed", NodeID: controltest.ID(3)})
	agent.AddDevice(client.Device{Device: registry.Device{Name: "meter", Kind: "serial", State: client.DeviceAvailable}, Node: "attic", NodeID: controltest.ID(4), Conflict: true})
	return agent
}

func TestAttachUnknownDevice(t *testing.T) {
	socket := serve(t, newAgentWithDevices())
	r := command(t, "", "attach", "garage-zwav", "--pty", "/run/serialspan/zwav", "--socket", socket)
	if want := "waiting for a device named garage-zwav, to attach it at /run/serialspan/zwav\n"; r.out != want {
		t.Errorf("attach an unknown device: printed %q, want %q", r.out, want)
	}
	if r.code != 0 || !strings.Contains(r.err, "; the attachment will wait for it. To remove the attachment: serialspan detach /run/serialspan/zwav") {
		t.Errorf("attach an unknown device: got %+v, want exit 0 and a note that the attachment will wait", r)
	}
}

func TestTables(t *testing.T) {
	socket := serve(t, newAgentWithDevices())
	if r := command(t, "", "attach", "garage-zwave", "--pty", "/run/serialspan/zwave", "--socket", socket); r.code != 0 || r.out != "attached garage-zwave at /run/serialspan/zwave\n" {
		t.Errorf("attach: got %+v, want exit 0 and a confirmation", r)
	}

	for _, test := range []struct {
		args []string
		want string
	}{
		{[]string{"status"}, "" +
			"server          this host\n" +
			"garage          online, reached directly\n" +
			"  garage-zwave  used by this host\n" +
			"\nnothing is wrong\n"},
		{[]string{"status", "-v"}, "host          server\nid            " + controltest.ID(1).String() + "\nmesh address  fd00::1\ncluster       0123-4567-89ab-cdef\n" +
			"listen        192.0.2.1:51821\nmembers       2 alive\nup            1m, start 3\nversion       1.2.3\n" +
			"counter       junk_datagrams 7\n\n" +
			"server          this host\n" +
			"garage          online, reached directly\n" +
			"  garage-zwave  used by this host\n" +
			"\nnothing is wrong\n"},
		{[]string{"nodes"}, "" +
			"NAME    ID        STATE  PATH    ENDPOINT         RTT    SKEW  VERSION  HEARD  LOST\n" +
			"garage  s6ufnswi  alive  direct  192.0.2.2:51821  1.2ms  -60m  1.2.3    1s     5%\n" +
			"server  fq5jkgcv  alive  self    -                -      -     1.2.3    -      -\n"},
		{[]string{"devices"}, "" +
			"NAME          HOST    KIND    PROFILE    STATE      USER    PRODUCT\n" +
			"garage-zwave  garage  zwave   zwave-500  in-use     server  -\n" +
			"meter         shed    serial  -          away       -       FT232R USB UART\n" +
			"meter@attic   attic   serial  -          available  -       -\n"},
		{[]string{"attachments"}, "" +
			"DEVICE        WHERE                  STATE  SINCE  SENT  RECEIVED\n" +
			"garage-zwave  /run/serialspan/zwave  ready  0s     0 B   0 B\n"},
		{[]string{"sessions"}, "" +
			"ID        DEVICE        ROLE      PEER    STATE  SINCE  SENT  RECEIVED  RTT     RESUMED  GAPS\n" +
			"0011223…  garage-zwave  consumer  garage  open   5s     12 B  3.5 kB    12.5ms  2        1 (7 B)\n"},
		{[]string{"events"}, "" +
			"TIME  garage is online\n" +
			"TIME  garage-zwave was unplugged from garage (2 times)\n"},
		{[]string{"resolve", "garage-zwave"}, "" +
			"device        garage-zwave\nhost          garage (s6ufnswi)\nkind          zwave\nstate         in-use by server\nline          115200n81\nhardware      0658:0200 1-1.2 (identified by its port)\nprofile       zwave-500\n"},
	} {
		r := command(t, "", append(test.args, "--socket", socket)...)
		r.out = regexp.MustCompile(`(?m)^[A-Z][a-z]{2} [ \d]\d \d\d:\d\d:\d\d `).ReplaceAllString(r.out, "TIME ")
		if r.code != 0 || r.out != test.want {
			t.Errorf("%v: exit %d, %s\nhave\n%s\nwant\n%s", test.args, r.code, r.err, r.out, test.want)
		}
		for line := range strings.Lines(r.out) {
			limit := 80
			if test.args[0] == "sessions" || strings.Contains(r.out, "LOST") { // these may be wider when piped; TestScreensFit covers terminals
				limit = 100
			}
			if utf8.RuneCountInString(strings.TrimSuffix(line, "\n")) > limit {
				t.Errorf("%v: wider than %d columns: %s", test.args, limit, line)
			}
		}

		r = command(t, "", append(test.args, "--json", "--socket", socket)...)
		var answer struct{ API string }
		if err := json.Unmarshal([]byte(r.out), &answer); err != nil || answer.API != client.Version {
			t.Errorf("%v --json: decode error %v, want JSON with the API version:\n%s", test.args, err, r.out)
		}
	}

	if r := command(t, "", "detach", "/run/serialspan/zwave", "--socket", socket); r.code != 0 || r.out != "detached garage-zwave from /run/serialspan/zwave\n" {
		t.Errorf("detach: got %+v, want exit 0 and a confirmation", r)
	}
}

func TestAttachRequests(t *testing.T) {
	agent := newAgentWithDevices()
	socket := serve(t, agent)
	dir := t.TempDir()
	t.Chdir(dir)
	for _, args := range [][]string{
		{"attach", "a", "--pty", "x", "--mode", "660", "--group", "dialout", "--take"},
		{"attach", "a@b", "--tcp", "0.0.0.0:1", "--expose"},
		{"attach", "a", "--rfc2217", "127.0.0.1:2", "--line", "9600e71", "--busy", "wait"},
	} {
		if r := command(t, "", append(args, "--socket", socket)...); r.code != 0 {
			t.Errorf("%v: got %+v, want exit 0", args, r)
		}
	}

	requests := agent.Requests()
	if len(requests) != 3 {
		t.Fatalf("the agent got the requests %+v, want 3", requests)
	}
	if want := (client.File{Link: filepath.Join(dir, "x"), Mode: 0o660, Group: "dialout"}); requests[0].PTY != want || requests[0].Take != client.TakeForce {
		t.Errorf("the PTY request is %+v, want %+v with TakeForce", requests[0], want)
	}
	if r := requests[1]; r.TCP != "0.0.0.0:1" || !r.Expose || r.Take != client.TakeNormal {
		t.Errorf("the TCP request is %+v, want 0.0.0.0:1 with Expose and TakeNormal", r)
	}
	if r := requests[2]; r.RFC2217 != "127.0.0.1:2" || r.Line.String() != "9600e71" || r.Busy != "wait" {
		t.Errorf("the RFC 2217 request is %+v, want 127.0.0.1:2 with 9600e71 and busy set to wait", r)
	}
}

func TestExitCodes(t *testing.T) {
	agent := newAgentWithDevices()
	agent.Refuse(client.Errorf(client.Busy, "take it with --take", "in use by attic"))
	socket := serve(t, agent)
	none := filepath.Join(t.TempDir(), "none.sock")

	for _, test := range []struct {
		args []string
		code int
		err  string // expected substring of stderr
	}{
		{[]string{"version"}, 0, ""},
		{[]string{"--help"}, 0, ""},
		{[]string{"frobnicate"}, 2, `unknown command "frobnicate"`},
		{[]string{"status", "meter"}, 2, "serialspan events meter"},
		{[]string{"ports", "meter@shed"}, 2, "a device, not a host"},
		{[]string{"status", "absent"}, 3, "absent"},
		{[]string{"status", "garage", "-v"}, 2, "--verbose works only for this host"},
		{[]string{"ports", "garage", "--watch"}, 2, "--watch works only for this host"},
		{[]string{"statsu"}, 2, "did you mean status?"},
		{[]string{"pub"}, 2, "did you mean publish?"},
		{[]string{"logs", "meter"}, 2, "serialspan events NAME"},
		{[]string{"rename", "meter", "p1"}, 2, "serialspan publish NAME --name NEW"},
		{[]string{"leave"}, 2, `see "Remove a host"`},
		{[]string{"uninstall"}, 2, `see "Uninstall"`},
		{[]string{"events", "--since", "1 hour ago", "--socket", none}, 5, "no agent at " + none},
		{[]string{"status", "--frob"}, 2, "unknown flag: --frob"},
		{[]string{"resolve"}, 2, "NAME, NAME@NODE or LABEL=VALUE"},
		{[]string{"attach", "a"}, 2, "set one of pty, tcp"},
		{[]string{"attach", "a", "--pty", "/a", "--tcp", "127.0.0.1:1"}, 2, "set one of pty, tcp"},
		{[]string{"attach", "a", "--tcp", "127.0.0.1:1", "--mode", "0660"}, 2, "--mode and --group need --pty, --usb or --unix"},
		{[]string{"attach", "a", "--usb", "/dev/boiler"}, 2, "as in --usb=/dev/boiler"},
		{[]string{"attach", "a", "--pty", "/a", "--mode", "rw"}, 2, "octal"},
		{[]string{"attach", "a", "--tcp", "x"}, 2, "\"x\" is not a valid listen address"},
		{[]string{"attach", "a", "--tcp", "0.0.0.0:1"}, 4, "--expose"},
		{[]string{"secret", "frob"}, 2, "secret new"},
		{[]string{"init", "--name", "a b"}, 2, `name "a b"`},
		{[]string{"join", "garage:51820"}, 2, "KubeSpan"},
		{[]string{"resolve", "nothing"}, 3, `"serialspan devices" lists`},
		{[]string{"detach", "nothing"}, 3, "no such attachment"},
		{[]string{"console", "garage-zwave"}, 4, "in use by attic; take it with --take"},
		{[]string{"status", "--socket", none}, 5, "no agent at " + none},
		{[]string{"console", "x", "--socket", none}, 5, "no agent at " + none},
		{[]string{"agent", "--config", "/nowhere/x.yaml"}, 1, "/nowhere/x.yaml"},
	} {
		args := test.args
		if test.code != 5 {
			args = append([]string{"--socket", socket}, args...)
		}
		r := command(t, "", args...)
		if r.code != test.code || !strings.Contains(r.err, test.err) {
			t.Errorf("%v: got exit %d and stderr %q, want %d and %q", test.args, r.code, r.err, test.code, test.err)
		}
		if test.code != 0 && r.out != "" {
			t.Errorf("%v: stdout is %q, want it empty after a failure", test.args, r.out)
		}
	}
}

// Commands read the socket path from the configuration file, even if the file has an error elsewhere.
func TestSocketFromConfiguration(t *testing.T) {
	socket := serve(t, newAgentWithDevices())
	file := filepath.Join(t.TempDir(), "x.yaml")
	if err := os.WriteFile(file, []byte("control: {socket: "+socket+"}\nmistake: 1\n"), 0o644); err != nil {
		t.Fatal(err)
	}
	if r := command(t, "", "status", "--config", file); r.code != 0 {
		t.Errorf("status with --config: got %+v, want exit 0", r)
	}
	t.Setenv("SERIALSPAN_CONFIG", file)
	if r := command(t, "", "status"); r.code != 0 {
		t.Errorf("status with SERIALSPAN_CONFIG: got %+v, want exit 0", r)
	}
}

func TestInitJoin(t *testing.T) {
	base := t.TempDir()
	first, second := filepath.Join(base, "first"), filepath.Join(base, "second")
	r := command(t, "", "init", "--dir", first, "--name", "garage")
	for _, want := range []string{"serialspan agent --config " + first + "/serialspan.yaml\n", "serialspan invite --config " + first + "/serialspan.yaml\n"} {
		if r.code != 0 || !strings.Contains(r.out, want) {
			t.Errorf("init: %+v, want %q", r, want)
		}
	}

	info, err := os.Stat(filepath.Join(first, "cluster.secret"))
	if err != nil || info.Mode().Perm() != 0o600 {
		t.Fatalf("stat the secret: got %v, %v; want mode 0600", info, err)
	}
	secret, err := os.ReadFile(filepath.Join(first, "cluster.secret"))
	if err != nil {
		t.Fatal(err)
	}
	if strings.Contains(r.out, strings.TrimSpace(string(secret))) {
		t.Error("init prints the secret")
	}

	config, err := configs.Load(filepath.Join(first, "serialspan.yaml"))
	if err != nil || config.Node.Name != "garage" || config.Node.StateDir != filepath.Join(first, "state") {
		t.Errorf("load the configuration from init: got %+v, %v; want the name garage and a state directory next to it", config, err)
	}

	before, _ := os.ReadFile(filepath.Join(first, "serialspan.yaml"))
	if r := command(t, "", "init", "--dir", first); r.code != 4 {
		t.Errorf("second init: got %+v, want exit 4", r)
	}
	if after, _ := os.ReadFile(filepath.Join(first, "serialspan.yaml")); !bytes.Equal(before, after) {
		t.Error("init overwrote the configuration")
	}

	r = command(t, string(secret), "join", "garage.lan", "--dir", second, "--name", "server")
	if r.code != 0 || !strings.Contains(r.out, "serialspan agent --config "+second) {
		t.Errorf("join: got %+v, want exit 0 and the command to start the agent", r)
	}
	config, err = configs.Load(filepath.Join(second, "serialspan.yaml"))
	if err != nil {
		t.Errorf("load the configuration from join: %v", err)
	} else if config.Node.Name != "server" || !slices.Equal(config.Cluster.Join, []string{"garage.lan:51821"}) {
		t.Errorf("join wrote the name %q and addresses %q, want server and garage.lan:51821", config.Node.Name, config.Cluster.Join)
	}

	one := command(t, "", "secret", "id", filepath.Join(first, "cluster.secret"))
	two := command(t, "", "secret", "id", "--config", filepath.Join(second, "serialspan.yaml"))
	if one.code != 0 || one != two {
		t.Errorf("secret id: got %+v and %+v, want exit 0 and equal fingerprints", one, two)
	}
}

func TestJoinSecretSources(t *testing.T) {
	secret, err := identity.NewSecret()
	if err != nil {
		t.Fatal(err)
	}
	base := t.TempDir()
	file := filepath.Join(base, "secret")
	if err := identity.WriteSecretFile(file, secret); err != nil {
		t.Fatal(err)
	}

	if r := command(t, "", "join", "h", "--dir", filepath.Join(base, "a"), "--secret-file", file); r.code != 0 {
		t.Errorf("join with --secret-file: got %+v, want exit 0", r)
	}

	t.Setenv("SERIALSPAN_SECRET", secret.Text())
	if r := command(t, "", "join", "h", "--dir", filepath.Join(base, "b")); r.code != 0 {
		t.Errorf("join with SERIALSPAN_SECRET: got %+v, want exit 0", r)
	}

	t.Setenv("SERIALSPAN_SECRET", "")
	if r := command(t, "rubbish\n", "join", "h", "--dir", filepath.Join(base, "c")); r.code != 1 || strings.Contains(r.err, "rubbish") {
		t.Errorf("join with an invalid secret: got %+v, want exit 1 without echoing the input", r)
	}
	if _, err := os.Stat(filepath.Join(base, "c")); err == nil {
		t.Error("a refused secret left files")
	}

	// Neither join nor init overwrites a different existing secret.
	other := filepath.Join(base, "d")
	if r := command(t, "", "init", "--dir", other); r.code != 0 {
		t.Fatalf("init: got %+v, want exit 0", r)
	}
	os.Remove(filepath.Join(other, "serialspan.yaml"))
	if r := command(t, secret.Text(), "join", "h", "--dir", other); r.code != 4 || !strings.Contains(r.err, "contains a different secret") {
		t.Errorf("join over a different secret: got %+v, want exit 4 and the reason", r)
	}
	if r := command(t, "", "init", "--dir", other); r.code != 4 {
		t.Errorf("init over an existing secret: got %+v, want exit 4", r)
	}
}

// Running join on a configured host adds the address. Switching to a different cluster requires --leave.
func TestJoinAgain(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "c")
	if r := command(t, "", "init", "--dir", dir); r.code != 0 {
		t.Fatalf("init: got %+v, want exit 0", r)
	}

	joins := func(want ...string) {
		t.Helper()
		config, err := configs.Load(filepath.Join(dir, "serialspan.yaml"))
		if err != nil || !slices.Equal(config.Cluster.Join, want) {
			t.Errorf("load cluster.join: got %v, %v; want %v", config.Cluster.Join, err, want)
		}
	}

	for range 2 {
		if r := command(t, "", "join", "cloud.lan", "--dir", dir); r.code != 0 || !strings.Contains(r.out, "joins through cloud.lan:51821 too") {
			t.Errorf("join with an additional address: got %+v, want exit 0 and a confirmation", r)
		}
	}
	joins("cloud.lan:51821")

	other, err := identity.NewSecret()
	if err != nil {
		t.Fatal(err)
	}
	t.Setenv("SERIALSPAN_SECRET", other.Text())
	if r := command(t, "", "join", "shed.lan", "--dir", dir); r.code != 4 || !strings.Contains(r.err, "is in a different cluster") || !strings.Contains(r.err, "add --leave") {
		t.Errorf("join a different cluster: got %+v, want exit 4 and advice to add --leave", r)
	}
	joins("cloud.lan:51821")

	if r := command(t, "", "join", "shed.lan", "--dir", dir, "--leave"); r.code != 0 || !strings.Contains(r.out, "has left its previous cluster") || !strings.Contains(r.err, "previous cluster's addresses: cloud.lan:51821") {
		t.Errorf("join --leave: got %+v, want exit 0 and a note about the old addresses", r)
	}
	joins("shed.lan:51821", "cloud.lan:51821")
	if have, err := identity.ReadSecretFile(filepath.Join(dir, "cluster.secret")); err != nil || have != other {
		t.Errorf("read the secret: got %v, %v; want that of the new cluster", have, err)
	}
}

// join rejects an invalid argument with an explanation, and writes no files.
func TestJoinRefused(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "c")
	secret, err := identity.NewSecret()
	if err != nil {
		t.Fatal(err)
	}
	invitation, err := identity.NewInvitation([]netip.AddrPort{netip.MustParseAddrPort("127.0.0.1:9")})
	if err != nil {
		t.Fatal(err)
	}

	for _, test := range []struct {
		to, err string
	}{
		{secret.Text(), "this is the cluster secret, not an invitation"},
		{secret.Text()[:40] + "ssi2" + secret.Text()[44:], "this is the cluster secret, not an invitation"},
		{"ssi2" + invitation.Text()[4:], "a newer version"},
		{invitation.Text()[:20], "a character is wrong or missing; copy the whole invitation again"},
		{"two words", "neither an invitation nor a member"},
		{"garage:51820", "KubeSpan"},
	} {
		if r := command(t, "", "join", test.to, "--dir", dir); r.code != 2 || !strings.Contains(r.err, test.err) || strings.Contains(r.err, secret.Text()[10:30]) {
			t.Errorf("join %.10s: got %+v, want exit 2 and %q, without the secret", test.to, r, test.err)
		}
	}

	if _, err := os.Stat(dir); err == nil {
		t.Error("files were written")
	}
}

func TestSecretNew(t *testing.T) {
	r := command(t, "", "secret", "new")
	if _, err := identity.ParseSecret(r.out); r.code != 0 || err != nil {
		t.Errorf("secret new: got %+v (parse error: %v), want exit 0 and a valid secret", r, err)
	}
	file := filepath.Join(t.TempDir(), "s")
	if r := command(t, "", "secret", "new", file); r.code != 0 || r.out != "" {
		t.Errorf("secret new FILE: got %+v, want exit 0 and no output", r)
	}
	if _, err := identity.ReadSecretFile(file); err != nil {
		t.Error(err)
	}
	if r := command(t, "", "secret", "new", file); r.code == 0 {
		t.Error("overwrote a secret")
	}
}

func TestExitCodeOfWrapped(t *testing.T) {
	if code := exitCode(errors.Join(errors.New("a"), client.Errorf(client.Away, "", "b"))); code != 3 {
		t.Errorf("exit code is %d, want 3", code)
	}
}

// "serialspan agent" is advised only if it would find a configuration.
func TestNoAgentAndNoConfiguration(t *testing.T) {
	t.Chdir(t.TempDir())
	for _, name := range []string{configs.FileVariable, configs.SecretVariable, configs.SecretFileVariable, client.SocketVariable} {
		t.Setenv(name, "")
	}
	if _, err := configs.Find(""); err == nil {
		t.Skip("this host has a configuration")
	}

	missing := &client.NoAgentError{Socket: "none.sock"}
	if got := new(app).withSetupAdvice(missing); !errors.Is(got, client.ErrNoAgent) || !strings.Contains(got.Error(), `"serialspan init"`) {
		t.Errorf("without a configuration: got %q, want the advice to create one", got)
	}

	for _, a := range []*app{{socket: "none.sock"}, {configPath: "other.yaml"}} {
		if got := a.withSetupAdvice(missing); got != error(missing) {
			t.Errorf("with --socket %q and --config %q: got %q, want %q", a.socket, a.configPath, got, missing)
		}
	}
	t.Setenv(configs.SecretVariable, "secret")
	if got := new(app).withSetupAdvice(missing); got != error(missing) {
		t.Errorf("with a secret in the environment: got %q, want %q", got, missing)
	}
}
