package publish

import (
	"context"
	"maps"
	"net"
	"slices"
	"strconv"
	"strings"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/bridge/mdns"
	"github.com/serialspan/serialspan/bridge/profile"
)

// gatewayKinds has the kind of device for each type of service by which gateways announce themselves.
var gatewayKinds = map[string]string{
	"_zigbee-coordinator._tcp": "zigbee", "_slzb-06._tcp": "zigbee", "_uzg-01._tcp": "zigbee", "_tubeszb._tcp": "zigbee",
	"_zwave._tcp":    "zwave",
	"_iostream._tcp": "", // ser2net
}

// ownHosts begins the host names in the announcements of agents. Their devices are published already.
const ownHosts = "serialspan-"

// Gateways asks the networks of this machine for gateways. It connects to none and publishes none.
func (p *Publisher) Gateways(ctx context.Context) ([]client.Gateway, error) {
	services, err := mdns.Browse(ctx, slices.Collect(maps.Keys(gatewayKinds))...)
	published := map[string]string{}
	for _, port := range p.Ports() {
		if g, err := profile.ParseGateway(port.Path); err == nil {
			published[g.Address] = port.Device
		}
	}
	return gatewaysOf(services, published), err
}

// gatewaysOf returns the services that can be published, each port once. published has the names of
// devices by HOST:PORT.
func gatewaysOf(services []mdns.Service, published map[string]string) (all []client.Gateway) {
	seen := map[string]bool{}
	for _, s := range services {
		port := strconv.Itoa(int(s.Port))
		byName, byIP := net.JoinHostPort(s.Host+".local", port), net.JoinHostPort(s.Address.String(), port)
		scheme := schemeOf(s)
		g, err := profile.ParseGateway(scheme + byName)
		if err != nil {
			g, err = profile.ParseGateway(scheme + byIP)
		}
		if err != nil || scheme == "" || seen[byIP] || strings.HasPrefix(s.Host, ownHosts) {
			continue
		}
		seen[byIP] = true
		one := client.Gateway{Address: g.String(), IP: s.Address.String(), Name: s.Name, Kind: gatewayKinds[s.Type], Serial: textOf(s, "serial_number"), Device: published[byIP]}
		if name := published[byName]; name != "" {
			one.Device = name
		}
		all = append(all, one)
	}
	return all
}

// schemeOf returns "tcp://" or "rfc2217://", or "" for a service that speaks something else.
func schemeOf(s mdns.Service) string {
	switch stack := textOf(s, "gensiostack"); {
	case textOf(s, "protocol") == "esphome":
		return ""
	case stack == "" || stack == "tcp":
		return "tcp://"
	case stack == "telnet(rfc2217),tcp":
		return "rfc2217://"
	}
	return ""
}

// textOf returns the value of a key of the TXT record; "" if there is none.
func textOf(s mdns.Service, key string) string {
	for _, text := range s.Text {
		if k, value, _ := strings.Cut(text, "="); strings.EqualFold(k, key) {
			return value
		}
	}
	return ""
}
