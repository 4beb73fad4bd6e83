package plugin

import (
	"errors"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/runtime/schema"
	dynamicfake "k8s.io/client-go/dynamic/fake"
	kubetesting "k8s.io/client-go/testing"
	"k8s.io/dynamic-resource-allocation/kubeletplugin"

	"github.com/serialspan/serialspan/bridge/attach"
	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/cmd/serialspan-kube/internal/serialdevice"
)

// The plugin starts even if the API server does not respond. The device health reports this, and also reports a
// PTY that could not be recreated.
func TestHealthAfterRestart(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		api := dynamicfake.NewSimpleDynamicClientWithCustomListKinds(runtime.NewScheme(), map[schema.GroupVersionResource]string{serialdevice.Resource: "SerialDeviceList"})
		api.PrependReactor("list", "*", func(kubetesting.Action) (bool, runtime.Object, error) {
			<-t.Context().Done()
			return false, nil, nil
		})
		dir := t.TempDir()
		p := Plugin{Kubelet: dir, CDI: dir, Dynamic: api, Log: slog.New(slog.DiscardHandler), attacher: attach.New(attach.Config{})}

		began := time.Now()
		if err := p.watchDevices(t.Context()); err != nil || time.Since(began) != listTime {
			t.Fatalf("watchDevices returned %v after %v, want nil after %v", err, time.Since(began), listTime)
		}

		noFolder := filepath.Join(dir, "pod")
		lost := terminal{AttachmentSpec: client.AttachmentSpec{Device: "lock", PTY: client.File{Link: filepath.Join(noFolder, "lock")}}}
		_, err := p.attacher.Attach(client.AttachmentSpec{Device: "furnace", PTY: client.File{Link: filepath.Join(dir, "furnace")}}, attach.Requester{})
		if err := errors.Join(err, os.WriteFile(noFolder, nil, 0o600), p.writeCDI("c1", []claimed{{terminal: lost}}), p.restore()); err != nil {
			t.Fatal(err)
		}

		all := p.health().Devices
		if len(all) != 2 {
			t.Fatalf("health lists %+v, want 2 devices", all)
		}
		if all[0].Message != notListed {
			t.Errorf("first device has the message %q, want %q", all[0].Message, notListed)
		}
		if all[1].DeviceName != "lock" || all[1].Health != kubeletplugin.HealthStatusUnhealthy {
			t.Errorf("second device is %+v, want lock to be unhealthy", all[1])
		}
		if !strings.Contains(all[1].Message, "delete the pod") {
			t.Errorf("second device has the message %q, want advice to delete the pod", all[1].Message)
		}
	})
}
