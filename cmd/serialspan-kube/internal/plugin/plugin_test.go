package plugin

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"math/rand/v2"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"testing"
	"time"

	"golang.org/x/sys/unix"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
	resource "k8s.io/api/resource/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/runtime/schema"
	dynamicfake "k8s.io/client-go/dynamic/fake"
	"k8s.io/client-go/kubernetes"
	"k8s.io/client-go/rest"
	dra "k8s.io/kubelet/pkg/apis/dra/v1"
	registration "k8s.io/kubelet/pkg/apis/pluginregistration/v1"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/bridge/publish"
	"github.com/serialspan/serialspan/cmd/serialspan-kube/internal/serialdevice"
	"github.com/serialspan/serialspan/tests/wait"
)

// startAgent runs an agent that publishes a stick as garage.zwave, which says what it hears.
// Its SerialDevice is garage-zwave. rules publish further sticks.
func startAgent(t *testing.T, rules ...any) {
	stick, path, err := publish.OpenSimulatedPTY()
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { stick.Close() })
	go io.Copy(stick, stick)
	dir := t.TempDir()
	program, config := filepath.Join(dir, "serialspan"), filepath.Join(dir, "serialspan.yaml")
	if out, err := exec.Command("go", "build", "-C", "../../../..", "-o", program, "./cmd/serialspan").CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	if out, err := exec.Command(program, "init", "--dir", dir, "--name", "garage").CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	text, err := json.Marshal(map[string]any{
		"node":    map[string]any{"name": "garage", "state_dir": dir},
		"cluster": map[string]any{"secret_file": filepath.Join(dir, "cluster.secret")},
		"mesh":    map[string]any{"listen": "127.0.0.1:0", "lan": false},
		"control": map[string]any{"socket": filepath.Join(dir, "agent.sock")},
		"devices": map[string]any{"publish": "listed", "rules": append(rules, map[string]any{"match": map[string]any{"path": path}, "name": "garage.zwave", "line": "9600n81"})},
	})
	if err == nil {
		err = os.WriteFile(config, text, 0o600)
	}
	if err != nil {
		t.Fatal(err)
	}
	t.Setenv(client.SocketVariable, filepath.Join(dir, "agent.sock"))
	var log bytes.Buffer
	agent := exec.Command(program, "agent", "--config", config)
	agent.Stderr = &log
	if err := agent.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		_ = agent.Process.Signal(unix.SIGTERM)
		_ = agent.Wait()
		if t.Failed() {
			t.Logf("agent:\n%s", &log)
		}
	})
}

// node is what a plugin finds on a node: a kubelet, whose part the test plays, and an API
// server that knows one claim.
type node struct {
	t       *testing.T
	dir     string
	claim   *resource.ResourceClaim
	api     kubernetes.Interface
	objects *dynamicfake.FakeDynamicClient // has the SerialDevices
	conn    *grpc.ClientConn               // to the plugin
	known   time.Time                      // when its socket was made
}

func newNode(t *testing.T, claim *resource.ResourceClaim) *node {
	n := &node{t: t, claim: claim, dir: t.TempDir()}
	n.objects = dynamicfake.NewSimpleDynamicClientWithCustomListKinds(runtime.NewScheme(), map[schema.GroupVersionResource]string{serialdevice.Resource: "SerialDeviceList", serialdevice.HostResource: "SerialHostList"})
	if err := os.MkdirAll(filepath.Join(n.dir, "plugins_registry"), 0o755); err != nil {
		t.Fatal(err)
	}
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Content-Type", "application/json")
		if r.URL.Path != "/apis/resource.k8s.io/v1/namespaces/home/resourceclaims/stick" {
			w.WriteHeader(http.StatusNotFound)
			return
		}
		_ = json.NewEncoder(w).Encode(claim)
	}))
	t.Cleanup(server.Close)
	var err error
	if n.api, err = kubernetes.NewForConfig(&rest.Config{Host: server.URL}); err != nil {
		t.Fatal(err)
	}
	return n
}

// accept makes the SerialDevice for the stick of the agent.
func (n *node) accept() {
	n.t.Helper()
	found, err := client.New(client.Config{}).Resolve(n.t.Context(), "garage.zwave")
	if err != nil {
		n.t.Fatal(err)
	}
	d := &unstructured.Unstructured{Object: map[string]any{"spec": map[string]any{"hardware": serialdevice.HardwareAtNodeID(found.Device)}}}
	d.SetGroupVersionKind(serialdevice.Kind)
	d.SetName("garage-zwave")
	if err := n.objects.Tracker().Add(d); err != nil {
		n.t.Fatal(err)
	}
}

// start starts a plugin and registers it, as the kubelet does. end waits for its end.
func (n *node) start() (end func()) {
	n.t.Helper()
	p := Plugin{
		Kubelet: n.dir, CDI: filepath.Join(n.dir, "cdi"), Ready: "127.0.0.1:0", API: n.api, Dynamic: n.objects,
		Log: slog.New(slog.NewTextHandler(n.t.Output(), nil)),
	}
	ctx, cancel := context.WithCancel(context.Background())
	ended := make(chan error, 1)
	go func() { ended <- p.Run(ctx) }()
	end = func() {
		cancel()
		if err := <-ended; err != nil {
			n.t.Error(err)
		}
	}
	isRegistered := false
	defer func() {
		if !isRegistered {
			end()
		}
	}()
	wait.For(n.t, "the plugin to register", n.register)
	isRegistered = true
	return end
}

// register connects to the plugin that has made the socket since the last one.
func (n *node) register() error {
	path := filepath.Join(n.dir, "plugins_registry", serialdevice.Domain+"-reg.sock")
	socket, err := os.Stat(path)
	if err != nil || socket.ModTime().Equal(n.known) {
		return fmt.Errorf("no new plugin: %w", err)
	}
	conn := n.dial(path)
	defer conn.Close()
	plugin := registration.NewRegistrationClient(conn)
	info, err := plugin.GetInfo(n.t.Context(), &registration.InfoRequest{})
	if err == nil {
		_, err = plugin.NotifyRegistrationStatus(n.t.Context(), &registration.RegistrationStatus{PluginRegistered: true})
	}
	if err != nil {
		return err
	}
	n.known = socket.ModTime()
	n.conn = n.dial(info.Endpoint)
	n.t.Cleanup(func() { n.conn.Close() })
	return nil
}

func (n *node) dial(socket string) *grpc.ClientConn {
	conn, err := grpc.NewClient("unix://"+socket, grpc.WithTransportCredentials(insecure.NewCredentials()))
	if err != nil {
		n.t.Fatal(err)
	}
	return conn
}

// prepare has the plugin prepare the claim and returns the device's name for the runtime.
func (n *node) prepare() (string, error) {
	n.t.Helper()
	claims := []*dra.Claim{{Namespace: n.claim.Namespace, Name: n.claim.Name, Uid: string(n.claim.UID)}}
	answer, err := dra.NewDRAPluginClient(n.conn).NodePrepareResources(n.t.Context(), &dra.NodePrepareResourcesRequest{Claims: claims})
	if err != nil {
		n.t.Fatal(err)
	}
	one := answer.Claims[string(n.claim.UID)]
	if one.Error != "" {
		return "", errors.New(one.Error)
	}
	return one.Devices[0].CdiDeviceIds[0], nil
}

func (n *node) unprepare() {
	n.t.Helper()
	claims := []*dra.Claim{{Namespace: n.claim.Namespace, Name: n.claim.Name, Uid: string(n.claim.UID)}}
	answer, err := dra.NewDRAPluginClient(n.conn).NodeUnprepareResources(n.t.Context(), &dra.NodeUnprepareResourcesRequest{Claims: claims})
	if err != nil || answer.Claims[string(n.claim.UID)].Error != "" {
		n.t.Fatalf("%v, %v", answer, err)
	}
}

// TestPlugin goes through the life of a pod with a stick: its terminal is made, the plugin
// is updated while bytes flow, killed, and the claim ends.
func TestPlugin(t *testing.T) {
	if os.Geteuid() != 0 {
		t.Skip("only root mounts file systems")
	}
	claim := claimFor(1, resource.DeviceRequestAllocationResult{Request: "stick", Driver: serialdevice.Domain, Pool: "serialspan", Device: "garage-zwave"})
	claim.ObjectMeta = metav1.ObjectMeta{Namespace: "home", Name: "stick", UID: "c1"}
	startAgent(t)
	n := newNode(t, claim)
	end := n.start()
	if id, err := n.prepare(); err != nil || id != "serialspan.io/device=c1-garage-zwave" {
		t.Fatalf("%q, %v", id, err)
	}
	var file cdiFile
	text, err := os.ReadFile(filepath.Join(n.dir, "cdi", "serialspan.io-c1.json"))
	if err == nil {
		err = json.Unmarshal(text, &file)
	}
	if err != nil {
		t.Fatal(err)
	}
	folder := file.Devices[0].Edits.Mounts[0].Host
	t.Cleanup(func() { _ = unix.Unmount(devptsOf(filepath.Join(folder, "garage-zwave")), unix.MNT_DETACH) })
	app, err := os.OpenFile(filepath.Join(folder, "garage-zwave"), os.O_RDWR|unix.O_NOCTTY|unix.O_NONBLOCK, 0)
	if err != nil {
		t.Fatal(err)
	}
	defer app.Close()
	app.SetDeadline(time.Now().Add(wait.Limit))
	sent := make([]byte, 1<<18)
	rand.NewChaCha8([32]byte{1}).Read(sent)
	go app.Write(sent) // what fails is missing below
	have := make([]byte, len(sent))
	for i := range 4 {
		if i > 0 {
			next := n.start()
			end()
			end = next
		}
		if _, err := io.ReadFull(app, have[i*len(have)/4:(i+1)*len(have)/4]); err != nil {
			t.Fatal(err)
		}
	}
	if !bytes.Equal(have, sent) {
		t.Error("bytes were lost or changed by updates of the plugin")
	}
	sessions, err := client.New(client.Config{}).Sessions(t.Context())
	if err != nil || len(sessions) == 0 || sessions[0].User != "claim home/zwave-js-ui" {
		t.Errorf("the device is used by %+v, %v", sessions, err)
	}
	if _, err := n.prepare(); err != nil { // the kubelet was restarted
		t.Error(err)
	}

	end() // without a successor: the application is hung up, and finds the device there again
	if _, err := app.Read(have); err == nil || errors.Is(err, os.ErrDeadlineExceeded) {
		t.Errorf("the terminal of a plugin that ended says %v", err)
	}
	n.accept() // until here the plugin has no SerialDevice
	end = n.start()
	defer func() { end() }()
	again, err := os.OpenFile(filepath.Join(folder, "garage-zwave"), os.O_RDWR|unix.O_NOCTTY|unix.O_NONBLOCK, 0)
	if err != nil {
		t.Fatal(err)
	}
	defer again.Close()
	again.SetDeadline(time.Now().Add(wait.Limit))
	if _, err := again.Write([]byte("x")); err != nil {
		t.Error(err)
	}
	if _, err := io.ReadFull(again, have[:1]); err != nil {
		t.Error(err)
	}

	n.unprepare()
	n.unprepare()
	for _, path := range []string{folder, filepath.Join(n.dir, "cdi", "serialspan.io-c1.json")} {
		if _, err := os.Stat(path); !os.IsNotExist(err) {
			t.Errorf("%s is left: %v", path, err)
		}
	}
	claim.Status.ReservedFor = append(claim.Status.ReservedFor, claim.Status.ReservedFor[0])
	if _, err := n.prepare(); err == nil {
		t.Error("a second pod has got the device")
	}
}
