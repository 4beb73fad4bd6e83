package lifecycle

// Lost says that the program has lost something that it will not ask for again: a command, a response, a report, or
// its device's setup. Package dialogue finds these losses.
type Lost struct {
	// IsPrinterPower says that the program drives a printer that may have lost power.
	IsPrinterPower bool
	// HasClosed says that the program has closed its port, even if its last bytes are still being read.
	HasClosed bool
}

func (Lost) isEvent() {}

// LossIsFatal reports whether every Lost event hangs an open program up. Only such a program may keep its port because
// of its Stakes. A waiter may not, because it loses its turn with its session.
func (c Config) LossIsFatal() bool { return c.Hangup == HangupAuto && !c.IsWaiter }

// GuardsPrinter reports whether the use should watch for a program that drives a printer.
func (c Config) GuardsPrinter() bool {
	return c.LossIsFatal() || (c.Hangup == HangupReplug && !c.IsWaiter)
}

func (m *Machine) lost(e Lost) Decision {
	switch {
	case e.HasClosed:
	case e.IsPrinterPower:
		return hangUp(PrinterLostPower)
	case m.config.LossIsFatal():
		return hangUp(DataLost)
	}
	return Decision{}
}
