package configs

import (
	"encoding/base64"
	"errors"
	"fmt"
	"net"
	"slices"
	"strconv"
	"strings"

	"github.com/serialspan/serialspan/bridge/esphome"
	"github.com/serialspan/serialspan/mesh/problem"
	"github.com/serialspan/serialspan/registry/naming"
)

// NoKey is the value of esphome.key that lets clients connect without a key.
const NoKey = "none"

// PSK decodes the text of a key. It returns nil for NoKey.
func (ESPHome) PSK(text string) ([]byte, error) {
	if text == NoKey {
		return nil, nil
	}
	key, err := base64.StdEncoding.DecodeString(text)
	if err != nil || len(key) != esphome.KeySize {
		return nil, problem.Advise(errors.New("not a valid key"),
			"use the 44-character key that \"serialspan esphome\" shows on the other agent, or remove it to have one generated")
	}
	return key, nil
}

// Port returns the port of the first device.
func (e ESPHome) Port() (host string, port uint16, err error) {
	host, text, err := net.SplitHostPort(e.Listen)
	number, parseErr := strconv.ParseUint(text, 10, 16)
	isPortValid := parseErr == nil && number != 0 && number <= 1<<16-1-MaxOffered
	if err != nil || !isPortValid || !isEmptyOrIP(host) {
		return "", 0, problem.Advise(fmt.Errorf("%q is not a valid TCP address", e.Listen), "use \":6060\" or \"IP:PORT\"")
	}
	return host, uint16(number), nil
}

// MaxOffered is the maximum number of devices that one agent offers over ESPHome.
const MaxOffered = 100

func (c *Config) checkESPHome(p *places) {
	e := c.ESPHome
	if _, _, err := e.Port(); err != nil {
		p.reportError("esphome.listen", err)
	}
	if _, err := e.PSK(e.Key); e.Key != "" && err != nil {
		p.reportError("esphome.key", err) // the error never quotes the key
	}

	for i, device := range e.Devices {
		key := fmt.Sprintf("esphome.devices[%d]", i)
		name, node, at := strings.Cut(device, "@")
		switch {
		case !naming.Valid(name) || (at && !naming.Valid(node)):
			p.report(key, "%q is not a valid device name", device).advise("use NAME or NAME@NODE")
		case slices.Contains(e.Devices[:i], device):
			p.report(key, "%q is listed twice", device).advise("remove one")
		case i == MaxOffered:
			p.report(key, "an agent can offer at most %d devices", MaxOffered).advise("remove this one")
		}
		if i >= MaxOffered {
			return
		}
	}
}
