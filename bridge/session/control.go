package session

import "strings"

// Kind is the kind of a CONTROL frame. Numbers are append-only. A receiver ignores kinds
// that it does not know.
type Kind uint64

// The kinds of CONTROL.
const (
	KindLine  Kind = 1 // Line: new line settings, for the bytes after it
	KindPurge Kind = 2 // Bits: PurgeReceive, PurgeTransmit
	// KindModem: Bits and Mask are line.ModemLines. From the consumer: set the outputs in
	// Mask as in Bits. From the owner, at the start of a session and on each change: Mask has
	// all lines whose state is known, Bits those that are on.
	KindModem Kind = 3
	KindBreak Kind = 4 // Millis: length of a break; 0: Bits 1 begins one, Bits 0 ends it
	// KindGap: Lost and Unknown count bytes of this direction that will never arrive.
	KindGap Kind = 5
	// KindLoss: Lost and Unknown count bytes of the other direction that were acknowledged,
	// but may not have reached the device.
	KindLoss  Kind = 6
	KindReset Kind = 7 // Text: name of the reset recipe that the owner runs
	KindUsers Kind = 8 // Text: the other users of the device; empty: none
	KindPort  Kind = 9 // Bits: PortAway, PortOpen; Text: why it is away

	// KindFailed, from the owner: a control could not be carried out, or another consumer
	// changed the settings. Line: the settings in force now; Mask and Bits: the modem
	// outputs; Text: why, for people. Control.Failure tells the cases apart.
	KindFailed Kind = 10

	// KindMark does nothing at the receiver. Its ACK tells the sender that everything sent
	// before it was delivered.
	KindMark Kind = 11

	// KindDone, from the consumer: its application has closed. After it, the consumer sends
	// nothing but KindListens or another KindDone. Bits: DoneOthersWait. If others wait for the device and it
	// takes no more bytes, the owner drops the rest, and a KindLoss counts them.
	KindDone Kind = 12

	// KindListens, from the consumer, with Bits 1: its application has closed its sending side and
	// waits for a last reply. The owner ends the session as soon as another consumer wants the
	// device. Bits 0 takes that back.
	KindListens Kind = 20
)

// GapBothWays is a bit of the owner's KindGap with Unknown: the owner does not know how the last session ended, so
// bytes for the device may be lost too.
const GapBothWays = 1

// DoneOthersWait is a bit of KindDone: another application waits at the consumer.
const DoneOthersWait = 1

// isUrgent reports whether a control can end a jam. Such a control must find a place in
// the window when others do not.
func (k Kind) isUrgent() bool { return k == KindPurge || k == KindDone }

// Values of Bits in KindPort. The session goes on in both cases.
const (
	PortAway = 0 // the device is not there
	PortOpen = 1 // it is back, with all its settings
)

// Bits of KindPurge, as the consumer's application sees the directions.
const (
	PurgeReceive  = 1 // bytes from the device that the application has not read
	PurgeTransmit = 2 // bytes from the application that the device has not received
)

// Control is an event at one place in the data, such as a change of line settings.
type Control struct {
	Kind   Kind   `cbor:"1,keyasint"`
	Line   string `cbor:"2,keyasint,omitempty"`
	Bits   uint64 `cbor:"3,keyasint,omitempty"`
	Mask   uint64 `cbor:"4,keyasint,omitempty"`
	Millis uint64 `cbor:"5,keyasint,omitempty"`
	// Lost is how many bytes were lost at most. Unknown: there may be more, which nobody
	// can count. The direction depends on Kind.
	Lost    uint64 `cbor:"6,keyasint,omitempty"`
	Unknown bool   `cbor:"7,keyasint,omitempty"`
	// Text is for people, or a name; at most MaxText bytes.
	Text string `cbor:"8,keyasint,omitempty"`
	// AtClose marks a KindModem that a program's close has caused. The owner then switches off the
	// outputs that the device's rule and profile let it. Only an owner of 0.1.0 follows Mask.
	AtClose bool `cbor:"9,keyasint,omitempty"`
	// These belong to KindRequest and KindAnswer.
	Number      uint64      `cbor:"10,keyasint,omitempty"`
	Frame       ModbusFrame `cbor:"11,keyasint,omitempty"`
	ClockMillis uint64      `cbor:"12,keyasint,omitempty"`
	Replaces    uint64      `cbor:"13,keyasint,omitempty"`
	Client      uint64      `cbor:"21,keyasint,omitempty"`
	WaitMillis  uint64      `cbor:"23,keyasint,omitempty"`
	// Cause belongs to KindFailed. An owner of 0.2.0 sends none, so consumers call Failure.
	Cause Cause `cbor:"14,keyasint,omitempty"`
	// AtOpen marks a KindModem that a program's open has caused; its Mask is empty. The owner switches
	// on the outputs that are on at the start of a session without Open.Unopened.
	AtOpen bool `cbor:"15,keyasint,omitempty"`
}

// Cause says why the owner sends a KindFailed. Numbers are append-only.
type Cause uint64

// The values of key 14 of CONTROL.
const (
	// CauseRefused: the device or its rule does not do what the consumer's control asked for.
	CauseRefused Cause = 1
	// CauseAway: the device is not there. The owner keeps the control's line settings and outputs,
	// and applies them when the device is back. It does not keep a break or a reset.
	CauseAway Cause = 2
	// CauseChanged: another consumer or the rule has changed the line settings. No control of this
	// consumer has failed.
	CauseChanged Cause = 3
)

// Prefixes that released members parse. They and the text of CodeGone are wire format: never reword them.
const (
	SetBy   = "set by "   // of Control.Text with CauseChanged
	TakenBy = "taken by " // of CloseError.Text with CodeKicked, if another consumer has taken the device
)

// Failure returns the cause of a KindFailed, and 0 for any other control. A cause of a newer version
// counts as CauseRefused. For an owner that sends no cause, Failure reads the texts of the releases.
func (c Control) Failure() Cause {
	switch {
	case c.Kind != KindFailed:
		return 0
	case c.Cause == CauseAway, c.Cause == CauseChanged:
		return c.Cause
	case c.Cause != 0:
		return CauseRefused
	case strings.HasPrefix(c.Text, SetBy):
		return CauseChanged
	case strings.Contains(c.Text, CodeGone.Error()):
		return CauseAway
	}
	return CauseRefused
}

// In a session with Accept.Zigbee, each side ends ASH, the link protocol of Silicon Labs' sticks.
// Package bridge/internal/zigbee/ash has the rules. DATA of the consumer are always plain bytes. DATA of
// the owner are plain too, except from KindZigbeeOn or KindZigbeeAdopted to KindZigbeeOff or
// KindZigbeeLost: there they are records with EZSP frames. All controls of the owner have ClockMillis.
const (
	// KindZigbeeOn, from the owner, stands for the last byte of the stick's RSTACK. Number identifies
	// the run of the stick that begins here.
	KindZigbeeOn Kind = 30
	// KindZigbeeOff, from either side: plain bytes follow. Bits: ZigbeeBootloader.
	KindZigbeeOff Kind = 31
	// KindZigbeeCommand, from the consumer: Frame is an EZSP command, and Number counts the commands.
	// The owner sends it to the stick before its clock shows ClockMillis, or never.
	KindZigbeeCommand Kind = 32
	// KindZigbeeDropped, from the owner: the command with this Number never reaches the stick.
	KindZigbeeDropped Kind = 33
	// KindZigbeeAdopt, from the consumer: go on with the run Number of an earlier session. Bits is
	// how many of its records the consumer has. Number 0 asks whether a run was left unfinished.
	KindZigbeeAdopt Kind = 34
	// KindZigbeeAdopted, from the owner: the run goes on. Number is the last command that the stick got.
	KindZigbeeAdopted Kind = 35
	// KindZigbeeLost, from the owner: the run cannot go on, and the program has to reset the stick.
	KindZigbeeLost Kind = 36
)

// ZigbeeBootloader is a bit of KindZigbeeOff: the stick has agreed to start its bootloader.
const ZigbeeBootloader = 1
