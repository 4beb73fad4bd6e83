package lifecycle

// PrinterState is what a failed attempt has shown of a printer.
type PrinterState uint8

// The values of PrinterState.
const (
	PrinterUnknown PrinterState = iota // none of the following
	PrinterInTurn                      // another program has its turn, and the owner lets this one wait
	DeviceAway                         // the owner does not have the device, which need not be a printer
	PrinterSilent                      // the owner has found a printer's gateway silent
)

// printerWait lets a socket's new client wait in spite of Config.FailFast, because one that writes its job and closes
// would not notice a refusal.
type printerWait struct{ wasSilent bool }

// covers reports whether a refusal counts as an outage. The client waits for its turn. It also waits once the printer's
// gateway was found silent, whose return the owner needs seconds to notice.
func (w *printerWait) covers(state PrinterState) bool {
	w.wasSilent = w.wasSilent || state == PrinterSilent
	return state == PrinterInTurn || (w.wasSilent && state != PrinterUnknown)
}
