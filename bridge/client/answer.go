package client

// This file has the response types of the control API. They are exported for the server and for programs
// that read the output of --json.

// StatusAnswer is the response to GET /v1/status. It describes the agent, and the members and devices that
// the agent knows.
type StatusAnswer struct {
	API string `json:"api"`
	Status
	Nodes   []Node       `json:"nodes"`
	Devices []Device     `json:"devices"`
	Ports   []SerialPort `json:"ports,omitempty"` // serial ports of this host
}

// NodesAnswer is the response to GET /v1/nodes. The members are sorted by name.
type NodesAnswer struct {
	API   string `json:"api"`
	Nodes []Node `json:"nodes"`
}

// DevicesAnswer is the response to GET /v1/devices. The devices are sorted by name and host.
type DevicesAnswer struct {
	API     string       `json:"api"`
	Devices []Device     `json:"devices"`
	Ports   []SerialPort `json:"ports,omitempty"` // serial ports of this host
	// Starting has the same meaning as Status.Starting.
	Starting bool `json:"starting,omitempty"`
}

// PortsAnswer is the response to GET /v1/ports. USB ports are listed first.
type PortsAnswer struct {
	API   string       `json:"api"`
	Ports []SerialPort `json:"ports"`
	// Gateways is the result of Client.Gateways. Only "serialspan ports --json" sets it, never an agent.
	Gateways []Gateway `json:"gateways,omitempty"`
	// Unasked is the reason why the command could not ask an agent which ports are published. Only
	// "serialspan ports --json" sets it, never an agent.
	Unasked string `json:"unasked,omitempty"`
}

// PortAnswer is the response to POST and DELETE of /v1/ports.
type PortAnswer struct {
	API string `json:"api"`
	SerialPort
}

// AttachmentsAnswer is the response to GET /v1/attachments. The attachments are sorted by ID.
type AttachmentsAnswer struct {
	API         string       `json:"api"`
	Attachments []Attachment `json:"attachments"`
}

// SessionsAnswer is the response to GET /v1/sessions. The sessions are sorted by ID.
type SessionsAnswer struct {
	API      string    `json:"api"`
	Sessions []Session `json:"sessions"`
}

// EventsAnswer is the response to GET /v1/events. The oldest event comes first.
type EventsAnswer struct {
	API    string  `json:"api"`
	Events []Event `json:"events"`
	Note   string  `json:"note,omitempty"` // explains to the user why events are missing
}

// DeviceReport is what the owner of a device reports about it to any member.
type DeviceReport struct {
	API    string  `json:"api"`
	Device string  `json:"device"` // device name on the owner
	Node   string  `json:"node"`   // name of the owner
	Events []Event `json:"events"` // latest events, oldest first
	Day    *Day    `json:"day,omitempty"`
	// Restricted is set if the device's rule does not allow the requesting host. The report then omits
	// details of programs, and stored events.
	Restricted bool   `json:"restricted,omitempty"`
	Note       string `json:"note,omitempty"` // see EventsAnswer.Note
	// Age is the age of the whole report. It is set only for the web UI, and only if the owner is reached
	// over a metered link.
	Age *Seconds `json:"age_s,omitempty"`

	// The remaining fields are empty if the owner does not respond.
	Traffic  *Traffic     `json:"traffic,omitempty"`
	Hour     *Hour        `json:"hour,omitempty"`
	Sessions []Session    `json:"sessions,omitempty"`
	Modbus   []ModbusUnit `json:"modbus,omitempty"`
}

// IsAbout reports whether an event concerns the report's device or its owner.
func (r DeviceReport) IsAbout(e Event) bool {
	isAboutOwner := e.Node == r.Node && e.Device == ""
	namesDevice := e.Device == r.Device || (e.Former != "" && e.Former == r.Device)
	matchesOwner := e.Node == r.Node || e.Node == ""
	return isAboutOwner || (namesDevice && matchesOwner)
}

// ResolveAnswer is the response to GET /v1/resolve and to POST /v1/accept.
type ResolveAnswer struct {
	API string `json:"api"`
	Resolution
}

// PingAnswer is the response to POST /v1/ping.
type PingAnswer struct {
	API string `json:"api"`
	Pong
}

// PathSizesAnswer is the response to POST /v1/sizes. The paths are sorted by member.
type PathSizesAnswer struct {
	API   string     `json:"api"`
	Paths []PathSize `json:"paths"`
}

// RotateAnswer is the response to POST /v1/secret/rotate.
type RotateAnswer struct {
	API    string `json:"api"`
	Number uint32 `json:"number"` // number of the new key
}

// KeyAnswer is what "secret rotate --json" prints.
type KeyAnswer struct {
	API string `json:"api"`
	Key
}

// InvitationAnswer is the response to POST /v1/invite.
type InvitationAnswer struct {
	API string `json:"api"`
	Invitation
}

// RemovalAnswer is the response to POST /v1/nodes/remove.
type RemovalAnswer struct {
	API string `json:"api"`
	Removal
}

// RemovalPreviewAnswer is the response to POST /v1/nodes/preview-removal.
type RemovalPreviewAnswer struct {
	API string `json:"api"`
	RemovalPreview
}

// AttachmentAnswer is the response to POST and DELETE of attachments.
type AttachmentAnswer struct {
	API string `json:"api"`
	Attachment
}

// SignalAnswer is the response to POST /v1/signal.
type SignalAnswer struct {
	API  string `json:"api"`
	Note string `json:"note,omitempty"` // remark to show to the user
}

// ErrorAnswer is the response to a failed request. A member also sends it in response to another member's
// signal request. In that case a nil Error means success.
type ErrorAnswer struct {
	API   string `json:"api"`
	Error *Error `json:"error"`
	Note  string `json:"note,omitempty"` // see SignalAnswer.Note
}
