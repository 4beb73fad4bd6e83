package homeassistant

import "testing"

// The paths that both houses have.
const (
	dsmrByTCP      = "DSMR, TCP"
	modbusByTCP    = "Modbus in YAML, TCP"
	sharedModbus   = "shared Modbus"
	zwaveByNetwork = "Z-Wave, network"
	zhaByNetwork   = "ZHA, network"
)

// newSerialSpanHouse sets up every path as the manual says. Raw Serial and plain Modbus use no options.
func newSerialSpanHouse(t *testing.T) *house {
	h := newHouse(t)
	meter, offeredMeter, shedMeter, scale := h.newMeter(), h.newMeter(), h.newMeter(), h.newScale()
	inverter, ventilation := h.newUnit(inverterOffsets), h.newUnit(flexitOffsets)
	boiler, heatPump := h.newUnit(inverterOffsets), h.newUnit(inverterOffsets)
	stick, offeredStick := h.newStick(), h.newStick()
	zigbee := h.newZigbeeStick(zbt2)
	h.startAgents()

	h.publish(metersPage, "meter", meter, "meter")
	h.publish(metersPage, "meter", offeredMeter, "offered-meter")
	h.publish(metersPage, "meter", shedMeter, "shed-meter")
	h.publishPlain(scale, "scale")
	h.publishPlain(boiler.adapter, "boiler")
	h.publishPlain(heatPump.adapter, "heat-pump")
	h.publish(modbusPage, "generator", inverter.adapter, "inverter")
	h.publish(modbusPage, "generator", ventilation.adapter, "ventilation")
	h.shed.Must("serialspan publish ventilation --line 9600e81") // Flexit's parity
	h.shed.Must("serialspan publish $0 --name garage-zwave; serialspan publish $1 --name offered-zwave", stick.node, offeredStick.node)
	h.server.Awaits("serialspan devices", "offered-zwave")
	h.publishZigbee(zigbee)

	h.attach(metersPage, "meter .*--tcp")
	h.server.Must(quote(t, homeAssistantPage, "(serialspan attach scale)`"))
	h.server.Must("serialspan attach boiler && serialspan attach heat-pump --tcp 127.0.0.1:4196")
	h.attach(modbusPage, "inverter --modbus")
	h.attach(modbusPage, "generator", "generator", "inverter")
	h.attach(zwavePage, "garage-zwave")

	lines := h.configureSerialSensor("scale", quote(t, homeAssistantPage, "`serial_port: (.*?)`"))
	h.add("Raw Serial, PTY", lines)
	h.add(modbusByTCP, h.configureModbus("by_tcp", inverter))
	h.add("Modbus in YAML, PTY", h.configureModbus("by_pty", inverter, modbusOnPTY("inverter")...))
	h.add("plain Modbus, PTY", h.configureModbus("plain_pty", boiler, modbusOnPTY("boiler")...))
	h.add("plain Modbus, TCP", h.configureModbus("plain_tcp", heatPump, "type: rtuovertcp", "host: 127.0.0.1", "port: 4196"))
	h.startHass()
	lines.wantEachReading()

	offers := h.offer(h.server, "offered-meter", "ventilation", "offered-zwave", "garage-zigbee")
	h.add(dsmrByTCP, h.addDSMR(meter, quote(t, metersPage, "DSMR Smart Meter.*`(socket://.*?)`")))
	h.add("DSMR, ESPHome", h.addDSMR(offeredMeter, h.pick(offers["offered-meter"]))).endsAt = longUnplug
	h.add("DSMR, ESPHome on shed", h.addDSMR(shedMeter, h.pick(h.offer(h.shed, "shed-meter")["shed-meter"]))).endsAt = longUnplug
	h.add(sharedModbus, h.addFlexit(ventilation, "serial", object{"device": h.pick(offers["ventilation"]), "baudrate": 9600}))

	h.add("Z-Wave, PTY", h.addZWave(stick, quote(t, zwavePage, "enter `(/dev/.*?)`")))
	h.hass.addDiscovered(offers["offered-zwave"])
	h.add(zwaveByNetwork, h.addZWave(offeredStick, offers["offered-zwave"].url))
	h.add(zhaByNetwork, h.addZHA(zigbee, h.pick(offers["garage-zigbee"])))
	return h
}

// newSer2netHouse is the control. It lacks Raw Serial, which would freeze Home Assistant.
func newSer2netHouse(t *testing.T) *house {
	h := newHouse(t)
	meter, stick, zigbee := h.newMeter(), h.newStick(), h.newZigbeeStick(zbt2)
	inverter, ventilation := h.newUnit(inverterOffsets), h.newUnit(flexitOffsets)
	h.startSer2net()

	h.add(modbusByTCP, h.configureModbus("by_tcp", inverter,
		"type: rtuovertcp", "host: "+h.shed.Namespace.Addr.String(), "port: "+ser2netPort(inverter.adapter)))
	h.startHass()

	h.add(dsmrByTCP, h.addDSMR(meter, "socket://"+h.ser2netAddress(meter)))
	h.add(sharedModbus, h.addFlexit(ventilation, "serial", object{"device": "socket://" + h.ser2netAddress(ventilation.adapter), "baudrate": 9600}))
	h.add(zwaveByNetwork, h.addZWave(stick, "tcp://"+h.ser2netAddress(stick.adapter)))
	h.add(zhaByNetwork, h.addZHA(zigbee, "socket://"+h.ser2netAddress(zigbee.adapter)))
	return h
}
