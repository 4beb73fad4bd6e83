package modbus

// ResponseCounter counts the RTU responses of known functions in a stream, and skips all other bytes. It keeps less
// than one frame. The zero value is ready. It is not safe for concurrent use.
type ResponseCounter struct {
	pending []byte // the bytes after the last response
}

// Add returns the number of responses that the next bytes of the stream complete.
func (c *ResponseCounter) Add(p []byte) (count int) {
	c.pending = append(c.pending, p...)
	rest := c.pending
	for at := 0; at < len(rest); at++ {
		size := responseSize(rest[at:])
		if size > 0 && at+size <= len(rest) && IsFrame(rest[at:at+size]) {
			count++
			rest = rest[at+size:]
			at = -1
		}
	}

	rest = rest[max(len(rest)-(maxFrame-1), 0):]
	c.pending = append(c.pending[:0], rest...)
	return count
}
