package plugin

import (
	"io"
	"os"
	"path/filepath"
	"testing"

	"golang.org/x/sys/unix"
	resource "k8s.io/api/resource/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/cmd/serialspan-kube/internal/serialdevice"
	"github.com/serialspan/serialspan/tests/wait"
)

// Several pods in turn use a stick that is configured for 9600 baud. Each must start at that speed, even if the
// previous pod changed it.
func TestSpeed(t *testing.T) {
	if os.Geteuid() != 0 {
		t.Skip("only root mounts file systems")
	}

	claim := claimFor(1, resource.DeviceRequestAllocationResult{Request: "stick", Driver: serialdevice.Domain, Pool: "serialspan", Device: "garage-zwave"})
	claim.ObjectMeta = metav1.ObjectMeta{Namespace: "home", Name: "stick", UID: "c1"}
	startAgent(t)
	socket, agent, n := os.Getenv(client.SocketVariable), client.New(client.Config{}), newNode(t, claim)
	link := filepath.Join(n.dir, "plugins", serialdevice.Domain, "pods", string(claim.Status.ReservedFor[0].UID), "garage-zwave")

	// pod starts a pod, and checks that its PTY is set to 9600 baud.
	pod := func() (app *os.File, modes *unix.Termios) {
		t.Helper()
		if _, err := n.prepare(); err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = unix.Unmount(devptsOf(link), unix.MNT_DETACH) })
		app, err := os.OpenFile(link, os.O_RDWR|unix.O_NOCTTY, 0)
		if err == nil {
			modes, err = unix.IoctlGetTermios(int(app.Fd()), unix.TCGETS2)
		}
		if err != nil || modes.Ospeed != 9600 {
			t.Fatalf("the pod sees %+v, %v; want the speed 9600", modes, err)
		}
		return app, modes
	}

	wait.Until(t, "the agent has the stick", func() bool { _, err := agent.Resolve(t.Context(), "garage.zwave"); return err == nil })
	end := n.start()
	defer func() { end() }()

	for range 2 {
		app, modes := pod()
		modes.Cflag = modes.Cflag&^unix.CBAUD | unix.B57600
		err := unix.IoctlSetTermios(int(app.Fd()), unix.TCSETS2, modes)
		if err == nil {
			_, err = app.WriteString("x")
		}
		if err == nil {
			_, err = io.ReadFull(app, make([]byte, 1))
		}
		if sessions, _ := agent.Sessions(t.Context()); err != nil || len(sessions) == 0 || sessions[0].Line != "57600n81" {
			t.Errorf("the pod has set 57600, and the sessions are %+v; %v", sessions, err)
		}
		app.Close()
		n.unprepare()
	}

	end()
	t.Setenv(client.SocketVariable, socket+".gone") // the restarted plugin cannot reach the agent
	end = n.start()
	app, _ := pod()
	app.Close()
	n.unprepare()
}
