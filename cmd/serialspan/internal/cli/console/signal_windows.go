package console

// ignoreSuspend does nothing: Windows has no signal that stops a process.
func ignoreSuspend() (undo func()) { return func() {} }
