package owner

import (
	"encoding/json"
	"os"
	"path/filepath"

	"github.com/serialspan/serialspan/bridge/publish"
)

// usbBusesFile stores the bus number of each USB root hub that this host has had.
const usbBusesFile = "usb-buses.json"

func (o *Owner) saveUSBBuses(buses []publish.USBBus) {
	o.usbBuses.Set(func([]publish.USBBus) ([]publish.USBBus, bool) { return buses, true })
}

// StoredUSBBuses returns the bus numbers in a state directory, for commands that work without the agent.
// It writes nothing, and returns nil if it cannot read them.
func StoredUSBBuses(dir string) (buses []publish.USBBus) {
	content, err := os.ReadFile(filepath.Join(dir, usbBusesFile))
	if err != nil || json.Unmarshal(content, &buses) != nil {
		return nil
	}
	return buses
}
