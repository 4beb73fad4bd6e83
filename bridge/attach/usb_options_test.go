package attach_test

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/serialspan/serialspan/bridge/attach"
	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/bridge/internal/bridgetest"
	"github.com/serialspan/serialspan/bridge/line"
	"github.com/serialspan/serialspan/bridge/profile"
	"github.com/serialspan/serialspan/bridge/session"
)

// reattach replaces the stick by one with the options of spec, and opens its tty.
func (w *usbFixture) reattach(spec client.AttachmentSpec) *usbDriver {
	w.T.Helper()
	spec.Device, spec.USB.Link = "lab", w.link
	if err := w.attacher.Detach(w.link); err != nil {
		w.T.Fatal(err)
	}
	if _, err := w.attacher.Attach(spec, attach.Requester{}); err != nil {
		w.T.Fatal(err)
	}
	w.tty().open()
	synctest.Wait()
	return w.tty()
}

// A program on a read-only USB stick cannot affect the device or disturb its writer.
func TestUSBReadOnly(t *testing.T) {
	withUSBFixture(t, profile.Rule{}, bridgetest.Pinned, func(t *testing.T, w *usbFixture) {
		writer := w.OpenRaw(w.Consumer(2, time.Minute), "lab", session.TakeNormal)
		before := len(w.port().Happened()) + len(w.port().Settings())

		tty := w.reattach(client.AttachmentSpec{ReadOnly: true})
		tty.tcsetattr(line.Settings{Baud: 1200, DataBits: 8})
		tty.request(1, 0x0300, 0)            // DTR and RTS off
		tty.request(4, tty.frame()|1<<14, 0) // break
		mustWrite(t, tty, []byte("unlock"))

		mustWrite(t, w.port().FromDevice, []byte("telegram"))
		wantRead(t, tty, []byte("telegram"))
		wantRead(t, writer, []byte("telegram"))
		tty.close()
		<-time.After(time.Minute)

		mustWrite(t, writer, []byte("mine"))
		wantRead(t, w.port().ToDevice, []byte("mine"))
		if happened, set := w.port().Happened(), w.port().Settings(); len(happened)+len(set) != before {
			t.Errorf("the device got the modem line changes %q and the settings %v, want none from the read-only program", happened, set)
		}
	})
}

// With gather set, a reply that spans several USB transfers is delayed by only about one gather interval.
func TestUSBGather(t *testing.T) {
	withUSBFixture(t, profile.Rule{}, bridgetest.Pinned, func(t *testing.T, w *usbFixture) {
		const silence = 20 * time.Millisecond
		tty := w.reattach(client.AttachmentSpec{Gather: client.Duration(silence)})
		reply, began := bridgetest.Noise(1, 4000), time.Now()
		mustWrite(t, w.port().FromDevice, reply)
		wantRead(t, tty, reply)
		if took := time.Since(began); took < silence || took > 2*silence {
			t.Errorf("the reply took %v, want %v to %v", took, silence, 2*silence)
		}
	})
}
