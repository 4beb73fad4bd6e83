package homeassistant

import (
	"cmp"
	"encoding/hex"
	"net/netip"

	"github.com/serialspan/serialspan/bridge/esphome"
	"github.com/serialspan/serialspan/bridge/mdns"
)

// The types of services that other programs look for.
const (
	serviceESPHome = "_esphomelib._tcp"         // Home Assistant
	serviceZWave   = "_zwave._tcp"              // Z-Wave JS
	serviceZigbee  = "_zigbee-coordinator._tcp" // ZHA, Zigbee2MQTT
)

// isCoordinator reports whether the device is announced as a Zigbee stick on the network, which ZHA
// finds by itself. Then it is not announced as an ESPHome device too: ZHA would find the stick twice.
func (d *device) isCoordinator() bool { return d.offer.Coordinator != 0 && d.offer.Radio != "" }

// recordsLocked are the device's present announcements. There are none while another program uses the
// device: Home Assistant would set it up a second time. mu is held.
func (d *device) recordsLocked() []mdns.Service {
	o := d.offer
	if !o.Announce || d.listenError != nil || d.hidden || d.isUsedElsewhereLocked() {
		return nil
	}
	mac := hex.EncodeToString(o.MAC[:])
	at, _ := netip.ParseAddr(o.Listen) // empty: all addresses
	if at.IsUnspecified() {
		at = netip.Addr{}
	}
	if d.isCoordinator() {
		return []mdns.Service{{
			Type: serviceZigbee, Name: o.Stick.Name, Host: o.Host(), Port: o.Coordinator, Address: o.CoordinatorAddress,
			Text: []string{"radio_type=" + o.Radio, "serial_number=" + cmp.Or(o.Stick.Hardware.Serial, mac)},
		}}
	}
	text := []string{
		"mac=" + mac, "friendly_name=" + o.Stick.Name, "version=" + esphome.Version, "network=ethernet",
		"project_name=" + esphome.ProjectOf(modelOf(o.Stick)), "project_version=" + d.config.Version,
	}
	if o.Key != "" {
		text = append(text, "api_encryption="+esphome.Encryption)
	}
	all := []mdns.Service{{Type: serviceESPHome, Name: o.Host(), Host: o.Host(), Port: o.Port, Text: text, Address: at}}
	if d.isZWave {
		all = append(all, mdns.Service{Type: serviceZWave, Name: o.Stick.Name, Host: o.Host(), Port: o.Port, Text: []string{"protocol=esphome"}, Address: at})
	}
	return all
}
