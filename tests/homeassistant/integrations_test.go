package homeassistant

import (
	"context"
	"fmt"
	"path/filepath"
	"strconv"
	"strings"
	"time"

	"github.com/serialspan/serialspan/tests/internal/nodejs"
	"github.com/serialspan/serialspan/tests/internal/observe"
)

// The functions in this file set up Home Assistant's side of a path. Those that edit configuration.yaml must be
// called before Home Assistant starts, and those that use a dialog afterwards.

// addDSMR adds the DSMR Smart Meter integration.
func (h *house) addDSMR(meter *adapter, port string) path {
	// The dialog raises a NameError if a whole telegram arrives while it is opening the port, also from a real
	// ESPHome. The simulated meter sends one in no time, so it pauses.
	meter.isMuted.Store(true)
	time.AfterFunc(3*time.Second, func() { meter.isMuted.Store(false) })

	entry := h.hass.addIntegration("dsmr", object{"port": port, "dsmr_version": "5"})
	// By default, the sensors skip all but one telegram in 30 s.
	h.hass.runFlow(optionsFlows, entry, object{"time_between_update": 0})
	return sensor{house: h, entity: h.hass.entityOf(entry, `power_consumption`), factor: 1000}
}

// configureSerialSensor adds a sensor of the Raw Serial integration to configuration.yaml.
func (h *house) configureSerialSensor(name, port string) sensor {
	h.sensorYAML += fmt.Sprintf("  - {platform: serial, name: %s, serial_port: %q}\n", name, port)
	return sensor{house: h, entity: "sensor." + name, factor: 1, offset: scaleOffset}
}

// inverterOffsets has two registers that are read separately, so that a response to the wrong request is a wrong
// value.
var inverterOffsets = map[uint16]int{40083: 10000, 40084: 20000}

// configureModbus adds the hub of the manual's recipe to configuration.yaml. If connection is not empty, its lines
// replace the recipe's type, host and port.
func (h *house) configureModbus(name string, u *unit, connection ...string) path {
	hub := quote(h.t, modbusPage, "(?s)```yaml hass\nmodbus:\n(.*?)```")
	if len(connection) > 0 {
		hub = strings.Replace(hub, quote(h.t, modbusPage, `(?s)modbus:\n.*?(type: tcp.*?port: \d+)`), strings.Join(connection, "\n    "), 1)
	}
	const pollOften = "        scan_interval: 5\n"
	hub, power, _ := strings.Cut(strings.Replace(hub, "name: inverter", "name: "+name, 1), "    sensors:\n")
	h.modbusYAML += hub + "    sensors:\n"

	m := &modbusPath{unit: u}
	for address, offset := range inverterOffsets {
		entity := fmt.Sprintf("%s_%d", name, address)
		h.modbusYAML += strings.NewReplacer("Inverter power", entity, "40083", fmt.Sprint(address)).Replace(power) + pollOften
		m.sensors = append(m.sensors, sensor{house: h, entity: "sensor." + entity, factor: 1, offset: offset})
	}
	m.write = func(ctx context.Context, value uint16) error {
		return h.hass.perform(ctx, "modbus/write_register", object{"hub": name, "slave": 1, "address": 1, "value": value})
	}
	return m
}

// modbusOnPTY returns the connection of a hub that uses a device's PTY.
func modbusOnPTY(device string) []string {
	return []string{"type: serial", "port: /dev/serialspan/" + device, "method: rtu", "baudrate: 9600", "bytesize: 8", "parity: N", "stopbits: 1"}
}

// flexitOffsets has the register of a Flexit ventilation unit's outdoor temperature, in tenths of a degree.
var flexitOffsets = map[uint16]int{11: 0}

// addFlexit adds the Flexit integration, which uses Home Assistant's shared Modbus connection. kind is "serial" or
// "tcp", and connection has the fields of that page.
func (h *house) addFlexit(u *unit, kind string, connection object) path {
	connection["unit"] = 1
	entry := h.hass.addIntegration("flexit", object{"next_step_id": kind}, connection)
	climate := h.hass.entityOf(entry, `^climate\.`)
	return &modbusPath{
		unit:    u,
		sensors: []sensor{{house: h, entity: h.hass.entityOf(entry, `outdoor_air_temperature`), factor: 10}},
		write: func(ctx context.Context, tenths uint16) error {
			return h.hass.perform(ctx, "climate/set_temperature", object{"entity_id": climate, "temperature": float64(tenths) / 10})
		},
	}
}

// zwaveOptions is the configuration of a Z-Wave JS server. It refuses to start without a key.
const zwaveOptions = `{"storage": {"cacheDir": %q}, "securityKeys": {"S0_Legacy": "000102030405060708090a0b0c0d0e0f"}}`

// addZWave starts a Z-Wave JS server for a stick's port, and adds the Z-Wave integration.
func (h *house) addZWave(s *stick, port string) path {
	listen := strconv.Itoa(3000 + len(h.programs))
	options := "zwave-" + listen + ".json"
	h.server.Must(`echo "$1" >"$0"`, options, fmt.Sprintf(zwaveOptions, "zwave-"+listen))
	program := filepath.Join(nodejs.ZWaveServerModules(h.t), ".bin/zwave-server")
	server := startService(h.server, "node", program, port, "--config", options, "--port", listen, "--reconnect", "--disable-dns-sd")
	h.programs = append(h.programs, server)
	observe.AwaitPrinted(h.t, "the Z-Wave JS server", server.output.String, "listening on")

	address := strings.NewReplacer("ITS-HOST", "127.0.0.1", "3000", listen).Replace(quote(h.t, homeAssistantPage, "`(ws://.*?)`"))
	entry := h.hass.addIntegration("zwave_js", object{"url": address})
	return &switchPath{hass: h.hass, stick: s, entity: h.hass.entityOf(entry, `^switch\.`)}
}
