package esphome

import (
	"errors"
	"fmt"
	"net"
	"path/filepath"
	"testing"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/cmd/serialspan/internal/agent/state"
	"github.com/serialspan/serialspan/cmd/serialspan/internal/control"
	"github.com/serialspan/serialspan/configs"
)

// newCommandedHouse returns a house with two sticks. Its ports start at one that another program is using.
func newCommandedHouse(t *testing.T) (h *house, taken uint16) {
	other, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { other.Close() })

	h = newHouse(t)
	h.config.ESPHome.Listen = other.Addr().String()
	h.plug("lock", "zwave", "1-1", "K7Q2M9XA")
	h.plug("meter", "meter", "1-2", "M3T3R001")
	return h, other.Addr().(*net.TCPAddr).AddrPort().Port()
}

func (h *house) offer(request client.OfferRequest, user int) (client.OfferAnswer, error) {
	h.hasQueried = true
	return h.Offer(h.t.Context(), request, control.Caller{User: user})
}

func (h *house) mustOffer(device string) client.OfferAnswer {
	h.t.Helper()
	answer, err := h.offer(client.OfferRequest{Device: device}, 0)
	if err != nil {
		h.t.Fatal(err)
	}
	return answer
}

func TestOfferByCommand(t *testing.T) {
	h, taken := newCommandedHouse(t)
	lock := h.mustOffer("lock")
	if lock.ESPHome.Port <= taken || lock.Key == "" || lock.Origin != client.OriginCommand {
		t.Fatalf("the offer is %+v; want a key, and a port above %d, which is in use", lock, taken)
	}

	if again := h.mustOffer("lock@shed"); again.ID != lock.ID {
		t.Errorf("a second spelling created the offer %s, want %s again", again.ID, lock.ID)
	}
	h.rename("lock", "door")
	door := h.mustOffer("door")
	h.wantPorts(map[string]uint16{"door": lock.ESPHome.Port})

	if err := h.Withdraw(door.ID, control.Caller{}); err != nil || len(h.Attachments()) > 0 {
		t.Fatalf("after Withdraw, the attachments are %+v (%v), want none", h.Attachments(), err)
	}
	if meter := h.mustOffer("meter"); meter.ESPHome.Port == lock.ESPHome.Port {
		t.Errorf("the meter got the lock's port %d", lock.ESPHome.Port)
	}
}

func TestOfferOfConfigurationIsNoAttachment(t *testing.T) {
	h, _ := newCommandedHouse(t)
	h.list("lock")
	if answer := h.mustOffer("lock"); answer.Origin != client.OriginFile || len(h.Attachments()) > 0 {
		t.Errorf("the origin is %s, and the attachments are %+v; want file, and none", answer.Origin, h.Attachments())
	}

	h.rename("lock", "door")
	if _, err := h.offer(client.OfferRequest{Device: "door"}, 0); !errors.Is(err, client.Refused) {
		t.Errorf("renaming an entry of the configuration returned %v, want a refusal", err)
	}
}

func TestOfferWithoutKeyNeedsExpose(t *testing.T) {
	for _, test := range []struct {
		listen, key       string
		expose, isRefused bool
	}{
		{":6060", configs.NoKey, false, true}, {"192.0.2.7:6060", configs.NoKey, false, true},
		{":6060", configs.NoKey, true, false}, {"127.0.0.1:6060", configs.NoKey, false, false}, {":6060", "", false, false},
	} {
		err := checkOffer(client.OfferRequest{Device: "lock", Expose: test.expose}, configs.ESPHome{Listen: test.listen, Key: test.key})
		if errors.Is(err, client.Refused) != test.isRefused {
			t.Errorf("%+v: got the error %v", test, err)
		}
	}
}

func TestOnlyItsUserEndsAnOffer(t *testing.T) {
	const alice, bob = 61001, 61002
	h, _ := newCommandedHouse(t)
	answer, err := h.offer(client.OfferRequest{Device: "lock"}, alice)
	if err != nil {
		t.Fatal(err)
	}
	if err := h.Withdraw(answer.ID, control.Caller{User: bob}); !errors.Is(err, client.Refused) {
		t.Errorf("another user's Withdraw returned %v, want a refusal", err)
	}
	if err := h.Withdraw(answer.ID, control.Caller{User: alice}); err != nil {
		t.Errorf("its own user's Withdraw returned %v", err)
	}
}

// There are more offers than the rate limit allows writes.
func TestOfferIsOnDiskWhenAnswered(t *testing.T) {
	h, _ := newCommandedHouse(t)
	for i := range 25 {
		name := fmt.Sprint("meter", i)
		h.plug(name, "serial", name, "")
		port := h.mustOffer(name).ESPHome.Port

		ports, _ := state.Peek[offeredState](filepath.Join(h.Set.config.Dir, offeredFile))
		identities, _ := state.Peek[identitiesState](filepath.Join(h.Set.config.Dir, identitiesFile))
		if stored, mac := ports.Devices[name].Port, identities.Entries[name].MAC; stored != port || mac != h.macOf(name) {
			t.Fatalf("%s is stored with the port %d and the MAC %x, want %d and %x", name, stored, mac, port, h.macOf(name))
		}
	}
}
