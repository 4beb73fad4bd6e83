// Package esphome decides which devices an agent offers to Home Assistant as ESPHome devices, and with
// which key, port and identity. Package homeassistant serves them, and package mdns announces them.
//
//	set.go        the entries of esphome.devices, and their key and descriptions (esphome.json)
//	commanded.go  the entries that commands add (esphome-offers.json)
//	ports.go      the TCP port of each entry, which never goes to another device
//	identity.go   the MAC and USB name of each entry (esphome-identities.json)
//	others.go     Protocol, with which agents agree on which of them offers a device
//	metered.go    a cache that limits the queries to members on metered links
//	view.go       the output of "serialspan esphome", and the problems
//
// Run owns all goroutines. The agent calls Update after the configuration or the registry has changed.
package esphome
