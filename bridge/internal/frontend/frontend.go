// Package frontend is the table of what the code knows about each way in which a program reaches its device. A session
// names its frontend with the label session.Open.Kind, which status shows. Code asks for a trait instead of comparing
// that label.
package frontend

// Traits are the properties of a frontend. A Go program's own label has the zero value.
type Traits struct {
	// IsPTY says that the frontend is an attachment's PTY, whose next program may already have it open.
	IsPTY bool
	// IsSocket says that the program is a client of a listening socket.
	IsSocket bool
	// IsInteractive says that a person reads the responses.
	IsInteractive bool
	// IsBrowserTab says that the session never resumes, and that its line settings must not outlast it.
	IsBrowserTab bool
	// HasOneClient says that a host gives the device to one such program at a time, whose connection ends with the agent.
	HasOneClient bool
	// OutlastsUse says that the program stays connected when its use ends, unless it must set its stick up again.
	OutlastsUse bool
	// SeesModemLines says that the program can read the device's modem inputs.
	SeesModemLines bool
	// AsksForHUPCL says that the session leaves it to the device's rule whether an open and a close switch DTR and RTS.
	AsksForHUPCL bool
	// ReportsClose says that the session tells the owner about its program's close, if HUPCL asks for that.
	ReportsClose bool
	// ProvesDelivery says that the program takes the end of a drain as proof that its bytes were delivered.
	ProvesDelivery bool
	// Deadline says where the user sets the deadline of a Modbus request, unless the frontend is an attachment.
	Deadline Deadline
}

// Deadline is a place for the setting answer_within.
type Deadline uint8

// The values of Deadline.
const (
	DeadlineInGo    Deadline = iota // PortOptions.AnswerWithin
	DeadlineInFlag                  // --answer-within of "serialspan run"
	DeadlineNowhere                 // it cannot be set
)

var table = map[string]Traits{
	"pty":     {IsPTY: true, AsksForHUPCL: true, ReportsClose: true},
	"usb":     {ReportsClose: true},
	"tcp":     {IsSocket: true},
	"unix":    {IsSocket: true},
	"rfc2217": {IsSocket: true, SeesModemLines: true, AsksForHUPCL: true},
	"run":     {SeesModemLines: true, ReportsClose: true, Deadline: DeadlineInFlag},
	"console": {IsInteractive: true, ProvesDelivery: true, Deadline: DeadlineNowhere},
	"browser": {IsInteractive: true, IsBrowserTab: true, Deadline: DeadlineNowhere},
	"esphome": {HasOneClient: true, OutlastsUse: true, Deadline: DeadlineNowhere},
}

// Of returns the traits of the frontend with a label.
func Of(label string) Traits { return table[label] }
