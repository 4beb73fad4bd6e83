package packaging

import (
	"bufio"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"go.yaml.in/yaml/v3"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/tests/internal/artifacts"
	"github.com/serialspan/serialspan/tests/internal/clock"
	"github.com/serialspan/serialspan/tests/internal/lab"
	"github.com/serialspan/serialspan/tests/internal/manual"
	"github.com/serialspan/serialspan/tests/internal/talosext"
	"github.com/serialspan/serialspan/tests/internal/traffic"
)

// checkRemovedVariable uses Talos's patcher to check that an environment variable is removed only with "$patch:
// delete", as the manual says.
func checkRemovedVariable(t *testing.T, program string) {
	t.Helper()
	const admin = "SERIALSPAN_CLUSTER_ADMINS=ADMIN-NODEID"
	environment := func(patches ...string) string {
		arguments := []string{"environment"}
		for _, patch := range patches {
			arguments = append(arguments, lab.WriteTemp(t, patch))
		}
		out, err := exec.Command(program, arguments...).CombinedOutput()
		if err != nil {
			t.Fatalf("apply %q: %v: %s", patches, err, out)
		}
		return string(out)
	}

	withoutAdmin := strings.NewReplacer("- "+admin+"\n", "").Replace
	patch, deletion := talosext.ManualPatch(t, "SERIALSPAN_SECRET="), talosext.ManualPatch(t, "$patch: delete")
	if strings.Contains(patch, "$patch") {
		t.Error("the first patch has a deletion, which crashes the patcher of Talos 1.13")
	}

	first := environment(patch)
	if !strings.Contains(first, admin) {
		t.Errorf("the first patch gives\n%swant %s in it", first, admin)
	}
	if have, want := environment(patch, deletion+"\n---\n"+withoutAdmin(patch)), strings.ReplaceAll(first, admin+" ", ""); have != want {
		t.Errorf("the patch without the admin gives\n%swant\n%s", have, want)
	}
	if control := environment(patch, withoutAdmin(patch)); !strings.Contains(control, admin) {
		t.Errorf("Talos removes the admin without $patch: delete, so the manual's warning is outdated:\n%s", control)
	}
}

// TestTalosValidators validates the extension and each patch in the manual with Talos's own code.
func TestTalosValidators(t *testing.T) {
	t.Parallel()
	program := lab.Built(t, "talos", func(path string) *exec.Cmd { return lab.Go(t, "-C", "tests/internal/talos", "build", "-o", path, ".") })
	check := func(kind, path string) (string, error) {
		out, err := exec.Command(program, kind, path).CombinedOutput()
		return strings.Join(strings.Fields(string(out)), " "), err
	}

	if out, err := check("extension", talosext.Unpack(t).Dir); err != nil || out != "serialspan "+artifacts.NewestVersion(t) {
		t.Errorf("validate the extension: got %q, %v; want its name and version", out, err)
	}
	checkRemovedVariable(t, program)

	var installers []string // the versions that accept a patch with the installer's image
	for _, b := range manual.Blocks(t, "yaml talos") {
		out, err := check("patch", lab.WriteTemp(t, b.Text))
		if strings.Contains(b.Text, "talos-installer") {
			installers = append(installers, strings.Fields(out)...)
		}
		if t.Logf("%s: %s", b.Where, out); err != nil {
			t.Errorf("validate the patch at %s: %v", b.Where, err)
		}
	}
	if !slices.Contains(installers, "v1.13") || !slices.Contains(installers, "v1.14") {
		t.Errorf("the manual names the installer for the configurations of %v, want v1.13 and v1.14", installers)
	}

	for _, wrong := range []string{"machine: {network: {kubespan: {on: true}}}", "{apiVersion: v1alpha1, kind: NetworkRuleConfig, name: web}"} {
		if out, err := check("patch", lab.WriteTemp(t, wrong)); err == nil {
			t.Errorf("the invalid patch %s was accepted for %s, want an error", wrong, out)
		}
	}
}

// TestTalosFirewall checks that the manual's firewall rules open the WebSocket port only to pods, and open the UDP
// ports for KubeSpan and the tunnel.
func TestTalosFirewall(t *testing.T) {
	t.Parallel()
	var values struct{ Websocket struct{ Port int } }
	text, err := os.ReadFile("../../deploy/helm/serialspan/values.yaml")
	if err := errors.Join(err, yaml.Unmarshal(text, &values)); err != nil {
		t.Fatal(err)
	}
	var subnets []string
	for _, rule := range talosext.ManualFirewall(t) {
		if slices.Contains(rule.Selector.Ports, values.Websocket.Port) {
			subnets = append(subnets, fmt.Sprint(rule.Ingress))
		}
	}
	if want := []string{"[map[subnet:10.244.0.0/16]]"}; !slices.Equal(subnets, want) {
		t.Errorf("port %d is open to %v, want %v, the default subnet of pods", values.Websocket.Port, subnets, want)
	}
	if have, want := talosext.ManualUDPPorts(t), []int{51820, 51821}; !slices.Equal(have, want) {
		t.Errorf("the UDP ports %v are open, want %v", have, want)
	}
}

// TestTalosExtension runs the extension's service in a chroot built from its spec, with the manual's configuration
// and the clock set to 2016. Another host must be able to use its stick.
func TestTalosExtension(t *testing.T) {
	t.Parallel()
	network, e, secret := lab.NewNetwork(t, "talos", "server"), talosext.Unpack(t), lab.NewSecret(t)
	for _, d := range e.Depends {
		if d.Time || d.Service != "" && d.Service != "cri" {
			t.Errorf("the service depends on %+v, want no dependency on time sync or on services other than cri", d)
		}
	}

	server, stick := lab.StartAgent(t, network.Host("server"), "server", secret, nil), lab.NewTTY(t)
	node, err := os.MkdirTemp("", "ssptalos") // t.TempDir may be too long for a socket path
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = os.RemoveAll(node) })
	root := filepath.Join(e.Dir, talosext.ServiceRoot)
	holder := network.Host("talos").Command(t.Context(), "unshare", "--mount", "--propagation=private", "sh", "-c",
		fmt.Sprintf("mkdir %[1]s/run %[1]s/etc; echo 0123456789abcdef0123456789abcdef >%[1]s/etc/machine-id\n", node)+e.RootScript(root, node)+"echo made; exec sleep infinity")
	said, err := holder.StdoutPipe()
	holder.Stderr = holder.Stdout
	if err := errors.Join(err, holder.Start()); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = holder.Wait() })
	if line, err := bufio.NewReader(said).ReadString('\n'); line != "made\n" {
		t.Fatalf("make the service's root: %s, %v", line, err)
	}

	admin, err := server.Client().Status(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	environment := talosext.ManualEnvironment(t, secret, network.Host("server").Addr.String(), admin.ID.String())
	environment = append(environment, "SERIALSPAN_NODE_NAME=talos", "SERIALSPAN_LOG_LEVLE=debug")
	for i := range environment {
		environment[i] = strings.Replace(environment[i], "/dev/ttyS9", stick.Path, 1)
	}

	log := &lab.Buffer{}
	service := &exec.Cmd{
		Path: e.Container.Entrypoint, Args: append([]string{e.Container.Entrypoint}, e.Container.Args...), Dir: "/",
		Env: append(e.Container.Environment, environment...), Stdout: log, Stderr: log,
		SysProcAttr: &syscall.SysProcAttr{Chroot: fmt.Sprintf("/proc/%d/root%s", holder.Process.Pid, root)},
	}
	err = network.Host("talos").Do(func() error {
		_, err := clock.Start(service, time.Until(time.Date(2016, time.March, 1, 0, 0, 0, 0, time.UTC)))
		return err
	})
	if errors.Is(err, errors.ErrUnsupported) {
		lab.Skip(t, "a clock of its own for a process on "+runtime.GOARCH)
	}
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		_ = service.Process.Signal(syscall.SIGTERM)
		if err := service.Wait(); err != nil || t.Failed() {
			t.Errorf("the service ended with %v:\n%s", err, log.String())
		}
	})

	server.WaitDevice("garage-zwave")
	link := filepath.Join(server.Dir, "tty")
	server.MustRun("attach", "garage-zwave", "--pty", link)
	app := lab.OpenTTY(t, link)
	server.WaitAttachment(link, client.AttachmentConnected)
	traffic.Talk(t, app, stick, 100*time.Millisecond)

	if !strings.Contains(log.String(), "time=2016-") {
		t.Error("the service's clock is not in 2016")
	}
	const note = "if you meant SERIALSPAN_LOG_LEVEL"
	if report := server.MustRun("status", "talos"); !strings.Contains(report, note) || !strings.Contains(log.String(), note) {
		t.Errorf("want %q in the service's log, and in the admin's report:\n%s", note, report)
	}
	if _, err := os.Stat(node + "/var/lib/serialspan/secret/cluster.secret"); err != nil {
		t.Errorf("the chart's controller would not find the secret: %v", err)
	}

	// The chart's containers run as user 65532, which must be able to use the control socket.
	user := exec.Command("/serialspan", "devices", "--socket=/run/serialspan/agent.sock")
	user.Dir, user.SysProcAttr = "/", &syscall.SysProcAttr{Chroot: service.SysProcAttr.Chroot, Credential: &syscall.Credential{Uid: 65532}}
	if out, err := user.CombinedOutput(); err != nil || !strings.Contains(string(out), "garage-zwave") {
		t.Errorf("devices as user 65532 = %q, %v; want garage-zwave", out, err)
	}
}
