// Package esphome decides which devices an agent offers to Home Assistant as ESPHome devices, and with
// which key, port and identity. Package homeassistant serves them, and package mdns announces them.
//
//	set.go        the entries of esphome.devices, and their key and ports (esphome.json)
//	identity.go   the MAC and USB name of each (esphome-identities.json)
//	others.go     Protocol, by which two agents agree on who offers a device
//	metered.go    how rarely a member on a metered line is asked
//	view.go       the answer of "serialspan esphome", and the problems
//
// Run owns all goroutines. The agent calls Update after the configuration or the registry has changed.
package esphome
