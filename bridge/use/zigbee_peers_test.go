package use_test

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"slices"
	"strings"
	"time"
)

// A simulated Zigbee stick and its program. They share no code with package ash.

const (
	ashRST    = "\x1a\xc0\x38\xbc\x7e"
	ashRSTACK = "\x1a\xc1\x02\x0b\x0a\x52\x7e"
	ashERROR  = "\xc2\x02\x51\xa8\xbd\x7e"
)

func ashWire(control byte, data []byte) (wire []byte) {
	body := append([]byte{control}, ashMask(data)...)
	sum := 0xffff
	for _, c := range body {
		for bit := 7; bit >= 0; bit-- {
			if sum <<= 1; sum>>16&1 != int(c>>bit&1) {
				sum ^= 0x1021
			}
			sum &= 0xffff
		}
	}
	for _, c := range append(body, byte(sum>>8), byte(sum)) {
		if strings.IndexByte("\x7e\x7d\x11\x13\x18\x1a", c) >= 0 {
			wire, c = append(wire, 0x7d), c^0x20
		}
		wire = append(wire, c)
	}
	return append(wire, 0x7e)
}

func ashMask(data []byte) (masked []byte) {
	mask := byte(0x42)
	for _, c := range data {
		masked = append(masked, c^mask)
		if mask&1 == 1 {
			mask = mask>>1 ^ 0xb8
		} else {
			mask >>= 1
		}
	}
	return masked
}

// ashPeer implements the ASH link layer for both the stick and the program.
type ashPeer struct {
	in, out        []byte
	next, oldest   byte
	flight, queued [][]byte
	rejects        bool
	timeouts       int
	sentAt         time.Time
}

// frames yields the intact frames of p.
func (a *ashPeer) frames(p []byte, yield func(control byte, data []byte)) {
	pieces := bytes.SplitAfter(append(a.in, p...), []byte{0x7e})
	a.in = pieces[len(pieces)-1]
	for _, wire := range pieces[:len(pieces)-1] {
		wire = wire[bytes.LastIndexByte(wire, 0x1a)+1:]
		var body []byte
		for i, c := range wire[:len(wire)-1] {
			if i > 0 && wire[i-1] == 0x7d {
				body[len(body)-1] = c ^ 0x20
			} else {
				body = append(body, c)
			}
		}

		if len(body) < 3 {
			continue
		}
		if data := ashMask(body[1 : len(body)-2]); bytes.Equal(ashWire(body[0], data), wire) {
			yield(body[0], data)
		}
	}
}

// take handles a DATA, ACK or NAK frame, and reports whether it is the next DATA frame in sequence.
func (a *ashPeer) take(control byte) (isNew bool) {
	acknowledged := int((control - a.oldest) & 7)
	isVoid := acknowledged > len(a.flight)
	if acknowledged > 0 && !isVoid {
		a.flight, a.oldest, a.timeouts, a.sentAt = a.flight[acknowledged:], control&7, 0, time.Now()
	}

	switch {
	case control >= 0xa0 && !isVoid:
		a.repeat()
	case control >= 0x80:
	case !isVoid && (control>>4 == a.next || control&8 != 0):
		if isNew = control>>4 == a.next; isNew {
			a.next, a.rejects = (a.next+1)&7, false
		}
		a.out = append(a.out, ashWire(0x80|a.next, nil)...)
	case !a.rejects:
		a.rejects, a.out = true, append(a.out, ashWire(0xa0|a.next, nil)...)
	}
	return isNew
}

func (a *ashPeer) repeat() {
	for i, data := range a.flight {
		a.out = append(a.out, ashWire((a.oldest+byte(i))&7<<4|8|a.next, data)...)
	}
	a.sentAt = time.Now()
}

// send fills the window, and retransmits after 0.4, 0.8 and 1.6 s. It returns false if there is still no ACK 3.2 s
// later.
func (a *ashPeer) send() bool {
	if len(a.flight) > 0 && time.Since(a.sentAt) >= 400*time.Millisecond<<a.timeouts {
		if a.timeouts++; a.timeouts == 4 {
			return false
		}
		a.repeat()
	}
	for ; len(a.queued) > 0 && len(a.flight) < 5; a.queued = a.queued[1:] {
		if len(a.flight) == 0 {
			a.sentAt = time.Now()
		}
		a.out = append(a.out, ashWire((a.oldest+byte(len(a.flight)))&7<<4|a.next, a.queued[0])...)
		a.flight = append(a.flight, a.queued[0])
	}
	return true
}

// ezsp returns a frame whose only parameter is a number.
func ezsp(sequence, control, id byte, n int) []byte {
	return binary.BigEndian.AppendUint32([]byte{sequence, control, 1, id, 0}, uint32(n))
}

func ezspNumber(frame []byte) int { return int(binary.BigEndian.Uint32(frame[5:])) }

type zigbeeStick struct {
	ashPeer
	isUp, hasFailed bool
	resets, reports int
	carriedOut      map[int][]time.Time
}

func (s *zigbeeStick) step(p []byte) {
	s.frames(p, func(control byte, data []byte) {
		switch {
		case control == 0xc0:
			s.ashPeer, s.isUp, s.hasFailed = ashPeer{out: []byte(ashRSTACK)}, true, false
			s.resets++
		case s.hasFailed:
			s.out = append(s.out, ashERROR...)
		case s.isUp && s.take(control):
			n := ezspNumber(data)
			s.carriedOut[n] = append(s.carriedOut[n], time.Now())
			s.queued = slices.Insert(s.queued, 0, ezsp(data[0], 0x80, data[3], n))
		}
	})
	if s.isUp && !s.send() {
		s.isUp, s.hasFailed, s.out = false, true, append(s.out, ashERROR...)
	}
}

func (s *zigbeeStick) report() {
	s.reports++
	s.queued = append(s.queued, ezsp(0, 0x90, 0x45, s.reports))
}

// zigbeeProgram sends one command at a time and assumes that the next response belongs to it, as Zigbee2MQTT does.
type zigbeeProgram struct {
	ashPeer
	isUp            bool
	resetAt         time.Time // when the last RST was sent
	wished, current int       // numbers of the last queued command and the one in flight (0 if none)
	asked           int
	askedAt         time.Time
	wishes          map[int]time.Time
	failed          map[int]time.Time
	refusals        int
	reports         []int
	faults          []string
}

func (h *zigbeeProgram) wish() {
	h.wished++
	h.wishes[h.wished] = time.Now()
}

func (h *zigbeeProgram) restart() {
	if h.current != 0 {
		h.failed[h.current] = time.Now()
	}
	h.ashPeer, h.isUp, h.current, h.resetAt = ashPeer{out: []byte(ashRST)}, false, 0, time.Now()
}

func (h *zigbeeProgram) step(p []byte) {
	burst := 0
	h.frames(p, func(control byte, data []byte) {
		switch {
		case control == 0xc1 && !h.isUp:
			h.isUp, h.asked = true, h.wished
		case !h.isUp:
		case control >= 0xc0:
			h.restart()
		case h.take(control):
			burst++
			h.receive(data)
		}
	})
	if burst > 5 {
		h.faults = append(h.faults, fmt.Sprint(burst, " frames in one read"))
	}

	if h.isUp && h.current == 0 && h.asked < h.wished {
		h.asked++
		h.current, h.askedAt = h.asked, time.Now()
		h.queued = append(h.queued, ezsp(byte(h.current), 0, 0x34, h.current))
	}

	if !h.isUp && time.Since(h.resetAt) > 15*time.Second || h.isUp && (!h.send() || h.current != 0 && time.Since(h.askedAt) > 10*time.Second) {
		h.restart()
	}
}

func (h *zigbeeProgram) receive(frame []byte) {
	switch {
	case frame[1] == 0x90:
		h.reports = append(h.reports, ezspNumber(frame))
		return
	case h.current != 0 && bytes.Equal(frame, []byte{byte(h.current), 0x80, 1, 0x58, 0, 0x41}):
		h.failed[h.current] = time.Now()
		h.refusals++
	case !bytes.Equal(frame, ezsp(byte(h.current), 0x80, 0x34, h.current)):
		h.faults = append(h.faults, fmt.Sprintf("command %d got the answer %x", h.current, frame))
	}
	h.current = 0
}
