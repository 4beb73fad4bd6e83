package client

// The answers of the control API. They are exported for the server and for
// programs that read --json.

// StatusAnswer is the answer to GET /v1/status: the agent, and the nodes and devices that it
// knows.
type StatusAnswer struct {
	API string `json:"api"`
	Status
	Nodes   []Node       `json:"nodes"`
	Devices []Device     `json:"devices"`
	Ports   []SerialPort `json:"ports,omitempty"` // of this machine
}

// NodesAnswer is the answer to GET /v1/nodes, by name.
type NodesAnswer struct {
	API   string `json:"api"`
	Nodes []Node `json:"nodes"`
}

// DevicesAnswer is the answer to GET /v1/devices, by name and node.
type DevicesAnswer struct {
	API     string       `json:"api"`
	Devices []Device     `json:"devices"`
	Ports   []SerialPort `json:"ports,omitempty"` // of this machine
	// Starting is as in Status.
	Starting bool `json:"starting,omitempty"`
	// LeftAlone are the unpublished Ports that have a Skip. Client fills it in.
	//
	// Deprecated: Use Ports.
	LeftAlone []LeftAlone `json:"-"`
}

// PortsAnswer is the answer to GET /v1/ports, those on USB first.
type PortsAnswer struct {
	API   string       `json:"api"`
	Ports []SerialPort `json:"ports"`
	// Gateways are those of Client.Gateways. An agent never sets them; "serialspan ports --json" does.
	Gateways []Gateway `json:"gateways,omitempty"`
	// Unasked says why no agent could be asked which ports are published. An agent never sets
	// it; "serialspan ports --json" does.
	Unasked string `json:"unasked,omitempty"`
}

// PortAnswer is the answer to POST and DELETE of /v1/ports.
type PortAnswer struct {
	API string `json:"api"`
	SerialPort
}

// AttachmentsAnswer is the answer to GET /v1/attachments, by ID.
type AttachmentsAnswer struct {
	API         string       `json:"api"`
	Attachments []Attachment `json:"attachments"`
}

// SessionsAnswer is the answer to GET /v1/sessions, by ID.
type SessionsAnswer struct {
	API      string    `json:"api"`
	Sessions []Session `json:"sessions"`
}

// EventsAnswer is the answer to GET /v1/events, the oldest first.
type EventsAnswer struct {
	API    string  `json:"api"`
	Events []Event `json:"events"`
	Note   string  `json:"note,omitempty"` // for people: why events are missing
}

// DeviceReport is what the owner of a device reports about it to any member.
type DeviceReport struct {
	API    string  `json:"api"`
	Device string  `json:"device"` // its name at the owner
	Node   string  `json:"node"`   // the owner
	Events []Event `json:"events"` // the latest ones, the oldest first
	Day    *Day    `json:"day,omitempty"`
	// Restricted: the device's rule does not allow the asking node, so programs and stored events are left out.
	Restricted bool   `json:"restricted,omitempty"`
	Note       string `json:"note,omitempty"` // as in EventsAnswer
	// Age is how old the whole report is. Only the web UI gets it, for a report from a metered line.
	Age *Seconds `json:"age_s,omitempty"`

	// The rest is missing if the owner does not answer.
	Traffic  *Traffic     `json:"traffic,omitempty"`
	Hour     *Hour        `json:"hour,omitempty"`
	Sessions []Session    `json:"sessions,omitempty"`
	Modbus   []ModbusUnit `json:"modbus,omitempty"`
}

// IsAbout reports whether an event is about the device or its node.
func (r DeviceReport) IsAbout(e Event) bool {
	isAboutOwner := e.Node == r.Node && e.Device == ""
	namesDevice := e.Device == r.Device || (e.Former != "" && e.Former == r.Device)
	matchesOwner := e.Node == r.Node || e.Node == ""
	return isAboutOwner || (namesDevice && matchesOwner)
}

// ResolveAnswer is the answer to GET /v1/resolve and to POST /v1/accept.
type ResolveAnswer struct {
	API string `json:"api"`
	Resolution
}

// PingAnswer is the answer to POST /v1/ping.
type PingAnswer struct {
	API string `json:"api"`
	Pong
}

// PathSizesAnswer is the answer to POST /v1/sizes, by node.
type PathSizesAnswer struct {
	API   string     `json:"api"`
	Paths []PathSize `json:"paths"`
}

// RotateAnswer is the answer to POST /v1/secret/rotate.
type RotateAnswer struct {
	API    string `json:"api"`
	Number uint32 `json:"number"` // of the new key
}

// KeyAnswer is what "secret rotate --json" prints.
type KeyAnswer struct {
	API string `json:"api"`
	Key
}

// InvitationAnswer is the answer to POST /v1/invite.
type InvitationAnswer struct {
	API string `json:"api"`
	Invitation
}

// RemovalAnswer is the answer to POST /v1/nodes/remove.
type RemovalAnswer struct {
	API string `json:"api"`
	Removal
}

// AttachmentAnswer is the answer to POST and DELETE of attachments.
type AttachmentAnswer struct {
	API string `json:"api"`
	Attachment
}

// SignalAnswer is the answer to POST /v1/signal.
type SignalAnswer struct {
	API  string `json:"api"`
	Note string `json:"note,omitempty"` // a remark for people
}

// ErrorAnswer is the answer to a failed request. It is also a node's answer to another node's
// signal request; there a nil Error means success.
type ErrorAnswer struct {
	API   string `json:"api"`
	Error *Error `json:"error"`
	Note  string `json:"note,omitempty"` // as in SignalAnswer
}
