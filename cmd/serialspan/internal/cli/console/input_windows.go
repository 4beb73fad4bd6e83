package console

import "io"

// hasUnread returns false: Windows cannot poll standard input.
func hasUnread(io.Reader) bool { return false }
