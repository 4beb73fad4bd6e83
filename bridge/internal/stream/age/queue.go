package age

// A reader that reads ahead stops at these limits. Further bytes wait in the kernel's buffer, and share one Stamp.
const (
	// MaxQueuedBytes is about as much as a PTY buffers.
	MaxQueuedBytes = 64 << 10
	// MaxQueuedReads allows for 30 writes a second during a hold time of two minutes.
	MaxQueuedReads = 4096
)
