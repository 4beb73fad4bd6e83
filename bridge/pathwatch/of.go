package pathwatch

// Of selects which kinds of changes Watch reports.
type Of int

const (
	// Existence reports when the file at the path appears, disappears or is replaced, and when its
	// permissions change. It does not report writes, because a tty would cause an event for each byte.
	Existence Of = iota
	// Contents also reports writes.
	Contents
)
