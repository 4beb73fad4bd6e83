package client

import (
	"context"
	"net/http"
)

// ESPHomeDevice is a device that the agent offers to Home Assistant, or will offer: an entry of
// esphome.devices in its configuration, or the result of Client.Offer.
type ESPHomeDevice struct {
	Device string       `json:"device"` // device name as written in the entry
	State  ESPHomeState `json:"state"`
	Origin Origin       `json:"origin,omitempty"`
	Why    string       `json:"why,omitempty"`  // why the device is not offered, and what to do
	Kind   string       `json:"kind,omitempty"` // "zwave", "zigbee", "serial", ...
	Title  string       `json:"title,omitempty"`
	Host   string       `json:"host,omitempty"` // name of the ESPHome device
	MAC    string       `json:"mac,omitempty"`  // derived from the stick, so every agent uses the same MAC
	Port   uint16       `json:"port,omitempty"` // TCP port
	// Addresses lists this host's addresses, as IP:PORT, at which other hosts can reach the device.
	Addresses []string `json:"addresses,omitempty"`
	// URL is the URL to enter in Z-Wave JS, including the key. For other programs it is the URL of the
	// serial port.
	URL string `json:"url,omitempty"`
	// Hidden is set if the agent does not tell Home Assistant that this is a Z-Wave stick. That happens
	// while another program uses the stick, or while its network ID is unknown.
	Hidden   bool            `json:"hidden,omitempty"`
	Network  string          `json:"network,omitempty"` // ID of a Z-Wave stick's network, 8 hexadecimal digits
	Clients  []string        `json:"clients"`           // connected clients
	Entities []ESPHomeEntity `json:"entities"`
	Records  []ESPHomeRecord `json:"records"` // mDNS announcements
}

// AttachmentID returns the ID under which Client.Attachments lists an offer that Client.Offer has made.
func (d ESPHomeDevice) AttachmentID() string { return string(KindESPHome) + ":" + d.Device }

// ESPHomeState says whether a device is offered.
type ESPHomeState string

// The states of an ESPHomeDevice.
const (
	ESPHomeOffered ESPHomeState = "offered"
	ESPHomeSilent  ESPHomeState = "silent"  // another agent offers the device
	ESPHomeWaiting ESPHomeState = "waiting" // no host has published the device yet
	ESPHomeFailed  ESPHomeState = "failed"
)

// ESPHomeEntity is a sensor or button that Home Assistant shows for a device.
type ESPHomeEntity struct {
	ID    string `json:"id"`
	Name  string `json:"name"`
	Kind  string `json:"kind"` // "binary_sensor", "sensor", "text_sensor", "button"
	Unit  string `json:"unit,omitempty"`
	State any    `json:"state,omitempty"` // a bool, a number or a string
}

// ESPHomeRecord is an mDNS announcement of a device.
type ESPHomeRecord struct {
	Service string   `json:"service"` // "_esphomelib._tcp"
	Name    string   `json:"name"`
	Host    string   `json:"host"` // "serialspan-1a2b3c.local"
	Port    uint16   `json:"port"`
	Text    []string `json:"text"`
}

// ESPHomeAnswer is the response to GET /v1/esphome. The devices are in the order of the configuration.
type ESPHomeAnswer struct {
	API string `json:"api"`
	// Key is the encryption key that clients need. It is empty if no key is needed.
	Key     string          `json:"key,omitempty"`
	Devices []ESPHomeDevice `json:"devices"`
}

// ESPHome returns the devices that the agent offers to Home Assistant, and their key.
func (c *Client) ESPHome(ctx context.Context) (ESPHomeAnswer, error) {
	return call[ESPHomeAnswer](ctx, c, http.MethodGet, "/v1/esphome", nil)
}

// OfferRequest asks the agent to offer a device to Home Assistant.
type OfferRequest struct {
	Device string `json:"device"` // NAME or NAME@NODE
	// Expose must be true if esphome.key is "none", and other hosts can reach esphome.listen.
	Expose bool `json:"expose,omitempty"`
}

// OfferAnswer is the response to POST /v1/esphome.
type OfferAnswer struct {
	API string `json:"api"`
	Attachment
	ESPHome ESPHomeDevice `json:"esphome"`
	Key     string        `json:"key,omitempty"` // as in ESPHomeAnswer
}

// Offer offers a device to Home Assistant, unless it is offered already. The offer survives restarts. Attachments
// lists it with KindESPHome, and Detach ends it.
func (c *Client) Offer(ctx context.Context, request OfferRequest) (OfferAnswer, error) {
	return call[OfferAnswer](ctx, c, http.MethodPost, "/v1/esphome", request)
}
