package esphome

import (
	"cmp"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"net/url"
	"slices"
	"strconv"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/bridge/esphome"
	"github.com/serialspan/serialspan/bridge/homeassistant"
	"github.com/serialspan/serialspan/bridge/profile"
	"github.com/serialspan/serialspan/cmd/serialspan/internal/agent/consumer/resolver"
	"github.com/serialspan/serialspan/configs"
	"github.com/serialspan/serialspan/mesh/problem"
	"github.com/serialspan/serialspan/mesh/system"
	"github.com/serialspan/serialspan/registry/naming"
)

// Answer returns everything that is offered to Home Assistant, and the reasons why the other entries
// are not offered.
func (o *Set) Answer() client.ESPHomeAnswer {
	config := o.settings()
	answer := client.ESPHomeAnswer{API: client.Version, Key: o.offerKey(config), Devices: []client.ESPHomeDevice{}}
	if answer.Key == configs.NoKey {
		answer.Key = ""
	}

	o.mu.Lock()
	why := o.notOffered
	o.mu.Unlock()
	offered := map[string]homeassistant.Status{}
	for _, s := range o.Statuses() {
		offered[s.Offer.Device] = s
	}

	for _, entry := range config.Devices {
		if s, ok := offered[entry]; ok {
			answer.Devices = append(answer.Devices, esphomeDevice(s, answer.Key))
			continue
		}
		d := client.ESPHomeDevice{Device: entry, State: client.ESPHomeWaiting, Why: why[entry].String()}
		if why[entry].isOfferedElsewhere {
			d.State = client.ESPHomeSilent
		}
		answer.Devices = append(answer.Devices, d)
	}

	for i := range answer.Devices {
		d := &answer.Devices[i]
		d.Origin = o.originOf(d.Device)
		d.Clients = append([]string{}, d.Clients...)
		d.Entities = append([]client.ESPHomeEntity{}, d.Entities...)
		d.Records = append([]client.ESPHomeRecord{}, d.Records...)
	}
	return answer
}

// Statuses returns the state of each device that is offered.
func (o *Set) Statuses() []homeassistant.Status { return o.server.Statuses() }

// listenProblem returns why clients cannot connect to an offered device, or the zero value if they can.
func listenProblem(s homeassistant.Status) offerProblem {
	switch {
	case errors.Is(s.Err, system.AddressInUse):
		return offerProblem{
			cause: fmt.Sprintf("another program is using TCP port %d", s.Offer.Port),
			next:  fmt.Sprintf("stop it, or set esphome.listen to a port above %d", s.Offer.Port),
		}
	case s.Err != nil:
		return offerProblem{cause: s.Err.Error(), next: "set esphome.listen to an address of this host and a port that the agent may use"}
	}
	return offerProblem{cause: s.Diagnosis.Cause, next: s.Diagnosis.Next}
}

func esphomeDevice(s homeassistant.Status, key string) client.ESPHomeDevice {
	o := s.Offer
	d := client.ESPHomeDevice{
		Device: o.Device, State: client.ESPHomeOffered, Kind: o.Stick.Kind, Title: o.Stick.Name, Host: o.Host(), MAC: net.HardwareAddr(o.MAC[:]).String(),
		Port: o.Port, Hidden: s.Hidden, Clients: s.Clients,
	}

	if why := listenProblem(s); why.cause != "" {
		d.State = client.ESPHomeFailed
		d.Why = why.String()
	}

	for _, ip := range reachableAddresses(o.Listen) {
		d.Addresses = append(d.Addresses, net.JoinHostPort(ip, strconv.Itoa(int(o.Port))))
	}
	if len(d.Addresses) > 0 {
		query := url.Values{}
		at := url.URL{Scheme: "esphome", Host: d.Addresses[0]}
		if !profile.TraitsOf(o.Stick.Kind).IsZWave {
			at.Path = "/"
			query.Set("port_name", homeassistant.PortName)
		}
		if key != "" {
			query.Set("key", key)
		}
		at.RawQuery = query.Encode()
		d.URL = at.String()
	}

	if s.HomeID != 0 {
		d.Network = fmt.Sprintf("%08x", s.HomeID)
	}
	kinds := map[esphome.EntityKind]string{
		esphome.EntityBinary: "binary_sensor", esphome.EntityNumber: "sensor", esphome.EntityText: "text_sensor", esphome.EntityButton: "button",
	}
	for _, e := range s.Entities {
		d.Entities = append(d.Entities, client.ESPHomeEntity{ID: e.ID, Name: e.Name, Kind: kinds[e.Kind], Unit: e.Unit, State: s.States[e.ID]})
	}
	for _, r := range s.Records {
		d.Records = append(d.Records, client.ESPHomeRecord{Service: r.Type, Name: r.Name, Host: r.Host + ".local", Port: r.Port, Text: r.Text})
	}
	return d
}

// reachableAddresses returns the addresses at which other hosts may reach a listener. The address with
// the route to the internet comes first, since Docker and similar tools add addresses that other hosts
// cannot reach. The other IPv4 addresses follow, and then the IPv6 addresses.
func reachableAddresses(listen string) []string {
	if listen != "" {
		if ip, err := netip.ParseAddr(listen); err != nil || !ip.IsUnspecified() {
			return []string{listen}
		}
	}

	var first, four, six []string
	out := outgoingAddress()
	addresses, _ := net.InterfaceAddrs() // empty if they cannot be listed
	for _, address := range addresses {
		prefix, err := netip.ParsePrefix(address.String())
		switch ip := prefix.Addr(); {
		case err != nil || ip.IsLoopback() || ip.IsLinkLocalUnicast():
		case ip == out:
			first = append(first, ip.String())
		case ip.Is4():
			four = append(four, ip.String())
		default:
			six = append(six, ip.String())
		}
	}
	return slices.Concat(first, four, six)
}

// outgoingAddress returns the address from which this host reaches the internet, or the zero value if
// there is no route. It sends no packet.
func outgoingAddress() netip.Addr {
	conn, err := net.Dial("udp4", "192.0.2.1:9") // an address for documentation only (RFC 5737)
	if err != nil {
		return netip.Addr{}
	}
	defer conn.Close()
	return conn.LocalAddr().(*net.UDPAddr).AddrPort().Addr()
}

// Problems lists the devices that are not offered to Home Assistant, or that it cannot use.
func (o *Set) Problems() []problem.Problem {
	var all []problem.Problem
	config := o.config.Settings()
	_, first, _ := config.ESPHome.Port() // cannot fail: the configuration was validated when it was loaded
	o.mu.Lock()
	why, known := o.notOffered, o.known
	o.mu.Unlock()

	statuses := o.Statuses()
	for i, entry := range o.Entries() {
		reason := why[entry]
		if at := slices.IndexFunc(statuses, func(s homeassistant.Status) bool { return s.Offer.Device == entry }); at >= 0 {
			reason = listenProblem(statuses[at])
		}
		if reason.cause != "" {
			p := problem.Problem{
				Code:   problem.ESPHomeNotOffered,
				Object: config.Place(fmt.Sprintf("esphome.devices[%d]", i)),
				Cause:  fmt.Sprintf("%q is not offered to Home Assistant here: %s", entry, reason.cause),
				Next:   reason.next,
			}
			if i >= len(config.ESPHome.Devices) {
				p.Object = "ESPHome device " + entry
			}
			if err := why[entry].lookup; err != nil {
				cause := resolver.Problem(err, o.config.Mesh.Self())
				p.Affects = "Home Assistant"
				p.Subject = cause.Subject
				p.Actions = cause.Actions
			}
			all = append(all, p)
		}
	}

	for _, s := range statuses {
		if stick, ok := known[s.Offer.Device]; ok && stick.basePort != first {
			all = append(all, problem.Problem{
				Code:   problem.NoteESPHomePort,
				Object: config.Place("esphome.listen"),
				Cause:  fmt.Sprintf("%q stays on port %d, which still works", s.Offer.Device, stick.Port),
				Next:   "if that is below the new port, it will move when the agent restarts, so update its clients then",
			})
		}

		// A stick that must be accepted, or was renamed, stays unusable until someone acts, so report it even if no client is waiting.
		if _, err := o.config.Resolve(s.Offer.Device); err != nil && !resolver.IsEarly(err) {
			advice := o.renameAdvice(s.Offer.Device, err)
			if p := resolver.Problem(err, o.config.Mesh.Self()); len(p.Actions) > 0 || advice != "" {
				p.Next = cmp.Or(advice, p.Next)
				p.Object = "ESPHome device " + s.Offer.Device
				p.Device = s.Offer.Device
				p.Affects = "Home Assistant"
				all = append(all, p)
			}
		}

		if s.Silent {
			all = append(all, problem.Problem{
				Code:   problem.ESPHomeNoZWave,
				Object: "device " + s.Offer.Device,
				Cause:  "it is not responding to Z-Wave requests, so Home Assistant cannot see it",
				Next:   "check its kind and line settings, or try: serialspan replug " + naming.ShellWord(s.Offer.Device),
			})
		}
	}

	if err := o.mdns.Err(); err != nil {
		all = append(all, problem.Problem{
			Code:   problem.ESPHomeNoMDNS,
			Object: config.Place("esphome.mdns"),
			Cause:  fmt.Sprintf("Home Assistant cannot discover the devices: %v", err),
			Next:   "free UDP port 5353, or add them by address and set esphome.mdns to false",
		})
	}
	return all
}
