package session

// Capabilities of a device, in its registry entry and in ACCEPT.
const (
	CapabilityHistory = "history" // a monitor can ask for past records (Open.SinceMillis)
	CapabilityHUPCL   = "hupcl"   // at a program's last close, the consumer switches DTR and RTS off (Control.AtClose)
	CapabilityModbus  = "modbus"  // the owner queues Modbus requests (Open.Modbus)
	CapabilityModem   = "modem"   // consumers can set DTR, RTS and break, and read CTS, DSR, DCD and RI
	CapabilityReset   = "reset:"  // prefix; the name of a reset recipe follows
)
