package ash

// Tap acknowledges a stick's DATA frames for a host that sends no ACKs, as ZHA does through ESPHome. It is not part of
// the assist, and sits between the host and whatever is its ASH peer: the stick, or a HostSide.
//
// A tap is active from a RSTACK to the next RST or ERROR. Otherwise it changes nothing, so it does no harm to a device
// that speaks a different protocol. The zero value is ready for use.
type Tap struct {
	isActive            bool
	expected            byte // number of the stick's next DATA frame
	fromStick, fromHost splitter
}

// FromStick inspects bytes that the caller passes on to the host. It returns the ACKs to send to the stick.
//
// It returns no NAKs, because the host still sends those.
func (t *Tap) FromStick(p []byte) (acks []byte) {
	for len(p) > 0 {
		var raw []byte
		raw, p = t.fromStick.cut(p)
		f, ok := parse(raw)
		switch {
		case !ok:
		case f.control == controlRSTACK:
			t.isActive, t.expected = true, 0
		case f.control == controlERROR:
			t.isActive = false
		case !t.isActive || !f.isData():
		case f.number() == t.expected:
			t.expected = (t.expected + 1) % numbers
			acks = frame{control: controlACK | t.expected}.appendTo(acks)
		case f.control&bitRepeated != 0:
			acks = frame{control: controlACK | t.expected}.appendTo(acks)
		}
	}
	return acks
}

// FromHost returns what to send to the stick in place of the host's bytes. The caller must send the results of
// FromHost and FromStick in the order of the calls.
//
// The host's acknowledgement numbers lag behind those of the tap, and a stick rejects a frame whose number goes
// backwards. So an active tap replaces them. It also holds back the start of a frame, which an ACK would tear.
func (t *Tap) FromHost(p []byte) (toStick []byte) {
	for t.isActive && len(p) > 0 {
		var raw []byte
		raw, p = t.fromHost.cut(p)
		f, ok := parse(raw)
		if ok && f.isNumbered() {
			f.control += t.expected - f.ackNumber()
			toStick = f.appendTo(toStick)
			continue
		}
		toStick = append(toStick, raw...)
		if ok && f.control == controlRST {
			t.isActive = false
		}
	}
	if t.isActive {
		return toStick
	}
	return append(append(toStick, t.fromHost.drain()...), p...)
}
