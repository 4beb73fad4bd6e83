package homeassistant

import (
	"crypto/sha256"
	"encoding/hex"
	"fmt"

	"github.com/serialspan/serialspan/registry"
)

// Identity identifies a device in Home Assistant. If it changes, Home Assistant's entries for the
// device are lost.
type Identity struct{ MAC [6]byte }

// IdentityOf returns the identity of a stick. Each agent computes the same one. If the stick has a
// serial number, the identity does not depend on its port, node or name. Otherwise it depends on the
// name and on cluster, the ID of the cluster.
//
// A listed serial number counts here, so that the result stays that of release 0.1.0. For a stick
// whose serial number is not unique, pass only the name.
func IdentityOf(cluster string, stick registry.Device) (id Identity) {
	h := sha256.New()
	if hw := stick.Hardware; hw.HasOwnSerial() || hw.HasListedSerial() {
		fmt.Fprintf(h, "stick\x00%s\x00%s\x00%s\x00%s", hw.VID, hw.PID, hw.Serial, hw.Interface)
	} else {
		fmt.Fprintf(h, "name\x00%s\x00%s", cluster, stick.Name)
	}
	copy(id.MAC[:], h.Sum(nil))
	const local, group = 2, 1 // bits of the first byte (IEEE 802, section 8.2)
	id.MAC[0] = id.MAC[0]&^group | local
	return id
}

// Host is the host name of the ESPHome device.
func (id Identity) Host() string { return "serialspan-" + hex.EncodeToString(id.MAC[3:]) }
