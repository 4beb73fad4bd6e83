package port

// These are exported for unit tests, because a PTY has no modem lines.
var (
	Drives      = outputsToSet
	WithOutputs = withOutputs
	SetOutputs  = setOutputs
	LinesOf     = linesOf
)
