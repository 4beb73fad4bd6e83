package zwave

import "bytes"

const (
	// maxStray is the size of the largest frame. More stray bytes can't be the rest of one.
	maxStray = 257
	// Random bytes begin with a word of wordLength letters once in 600 times, and with longText
	// printable bytes once in 100,000 times.
	wordLength = 4
	longText   = 12
)

// strays are the bytes of a stick that belong to no frame. The receiver must skip them
// (INS12350). They are noise of a reset, or the rest of a frame whose begin was missed. But they may
// also be the begin of another protocol, so the last ones are kept.
type strays struct {
	run   []byte // since the last frame, ACK, NAK or CAN
	count int    // since the last good frame
}

// add adds a byte. It reports whether the stick speaks another protocol: a boot loader prints
// text, XMODEM asks for a file with "C" after "C", and a Zniffer sends no frame at all.
func (s *strays) add(b byte) (isOther bool) {
	s.run, s.count = append(s.run, b), s.count+1
	text := s.run
	for i, c := range s.run {
		if !isPrintable(c) && c != '\r' && c != '\n' {
			text = s.run[i+1:]
		}
	}
	isWord := len(s.run) == wordLength && !bytes.ContainsFunc(s.run, func(c rune) bool { return c|0x20 < 'a' || c|0x20 > 'z' })
	return s.count > maxStray || isWord || len(text) >= longText || bytes.HasSuffix(text, []byte("CCC")) ||
		isPrintable(b) && bytes.Contains(text, []byte("\r\n"))
}

func isPrintable(b byte) bool { return ' ' <= b && b <= '~' }

// take returns the run, and forgets it.
func (s *strays) take() []byte {
	run := s.run
	s.run = nil
	return run
}

// isResetACK reports whether b is an ACK if a soft reset waits for one. From SDK 7.19 on, a stick
// restarts while it still sends that byte, so its upper half is random.
func isResetACK(b byte) bool { return b&0x0f == ack }
