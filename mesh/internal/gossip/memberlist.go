package gossip

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"net/netip"

	"github.com/hashicorp/memberlist"

	"github.com/serialspan/serialspan/mesh/identity"
)

// memberlist keeps its messages private, but we have to read them: to check what other
// members send (vet.go), and to send rumours along the overlay (rumour.go). All that this
// package knows of them is in this file. They are part of memberlist's protocol, so they
// should not change. If they do, TestRealMessages fails: there the real memberlist makes
// each of them.
//
//	packet    message
//	          7 ‖ count (1) ‖ length of each message (2, big endian) ‖ messages
//	          12 ‖ CRC (4) ‖ one of the above
//	message   type (1) ‖ fields (msgpack.go)
//	          8 ‖ a frame of ours (frame.go)
//	stream    6 ‖ fields ‖ fields of each member
//	          13 ‖ fields

// The types of messages.
const (
	typePing         = 0
	typeIndirectPing = 1
	typeAck          = 2
	typeSuspect      = 3
	typeAlive        = 4
	typeDead         = 5
	typeExchange     = 6
	typeCompound     = 7
	typeUser         = 8
	typeNack         = 11
	typeChecked      = 12
	typeError        = 13
)

const (
	checkedHeader = 1 + 4 // of typeChecked
	maxCompound   = 255   // messages in one of typeCompound
)

// protocol is what our members say that they speak (BuildVsnArray): the range of
// memberlist's versions, the one in use, and the same of a delegate's.
var protocol = []byte{memberlist.ProtocolVersionMin, memberlist.ProtocolVersionMax, memberlist.ProtocolVersion2Compatible, 0, 0, 0}

// messagesIn returns the messages in a packet, which alias it; nil if it is
// malformed.
func messagesIn(packet []byte) [][]byte {
	if len(packet) > checkedHeader && packet[0] == typeChecked {
		packet = packet[checkedHeader:] // the seal is a better checksum
	}
	if len(packet) == 0 {
		return nil
	}
	if packet[0] != typeCompound {
		return [][]byte{packet}
	}
	if len(packet) < 2 {
		return nil
	}
	lengths := packet[2:]
	n := int(packet[1])
	if n == 0 || len(lengths) < 2*n {
		return nil
	}
	rest := lengths[2*n:]
	all := make([][]byte, 0, n)
	for i := range n {
		size := int(binary.BigEndian.Uint16(lengths[2*i:]))
		if size == 0 || size > len(rest) {
			return nil
		}
		all = append(all, rest[:size:size])
		rest = rest[size:]
	}
	return all
}

// packets puts messages into as few packets of at most packetBudget as their
// order allows.
func packets(messages [][]byte) [][]byte {
	var all [][]byte
	for len(messages) > 0 {
		n, size := 0, 2
		for n < len(messages) && n < maxCompound {
			fits := size+2+len(messages[n]) <= packetBudget
			if n > 0 && !fits {
				break
			}
			size += 2 + len(messages[n])
			n++
		}
		if n == 1 {
			all = append(all, messages[0])
		} else {
			packet := append(make([]byte, 0, size), typeCompound, byte(n))
			for _, m := range messages[:n] {
				packet = binary.BigEndian.AppendUint16(packet, uint16(len(m)))
			}
			for _, m := range messages[:n] {
				packet = append(packet, m...)
			}
			all = append(all, packet)
		}
		messages = messages[n:]
	}
	return all
}

// statement is what a message, or one member of an exchange, says.
type statement struct {
	kind   byte
	member identity.NodeID // who is alive, suspect, dead or pinged
	order  uint64          // Record.Order of that member, which memberlist calls its incarnation
	record []byte          // of that member; only with typeAlive and in an exchange
	author identity.NodeID // who suspects, takes for dead, or pings
}

// readStatement reads a message of any type but typeUser.
func readStatement(message []byte) (s statement, err error) {
	f, err := readFields(bytes.NewReader(message[1:]))
	if err != nil {
		return s, err
	}
	s.kind = message[0]
	s.order = f.get("Incarnation").number
	s.record = f.get("Meta").text
	by := ""
	switch s.kind {
	case typeAck, typeNack:
		return s, nil
	case typeAlive:
	case typeSuspect, typeDead:
		by = "From"
	case typePing, typeIndirectPing:
		by = "SourceNode"
	default:
		return s, fmt.Errorf("%w of type %d", errMessage, s.kind)
	}
	if by != "" {
		if s.author, err = identity.ParseNodeID(f.text(by)); err != nil {
			return s, err
		}
	}
	s.member, err = identity.ParseNodeID(f.text("Node"))
	return s, err
}

// suspectMessage is the message that a member with a record of that order is suspect.
func suspectMessage(id identity.NodeID, order uint64, by identity.NodeID) []byte {
	return fields{text("From", by.String()), number("Incarnation", order), text("Node", id.String())}.append([]byte{typeSuspect})
}

// deadMessage is the message that a member with a record of that order is dead.
func deadMessage(id identity.NodeID, order uint64, by identity.NodeID) []byte {
	return fields{text("From", by.String()), number("Incarnation", order), text("Node", id.String())}.append([]byte{typeDead})
}

// leaveMessage is the message that a member has left.
func leaveMessage(r Record) []byte { return deadMessage(r.ID, uint64(r.Order), r.ID) }

// isLeaveMessage reports whether a message is one of those.
func isLeaveMessage(message []byte) bool {
	if message[0] != typeDead {
		return false
	}
	s, err := readStatement(message)
	return err == nil && s.author == s.member
}

// isRumour reports whether memberlist sends a message to all members.
func isRumour(message []byte) bool {
	return message[0] == typeAlive || message[0] == typeSuspect || message[0] == typeDead
}

// aliveMessage is the message that a member is alive, with its record and mesh address.
func aliveMessage(r Record, record []byte, address netip.Addr) []byte {
	a := address.As16()
	return fields{
		text("Addr", a[:]), number("Incarnation", uint64(r.Order)), text("Meta", record),
		text("Node", r.ID.String()), number("Port", port), text("Vsn", protocol),
	}.append([]byte{typeAlive})
}

// ping is the message that asks a member for an answer to from, at its mesh address.
func ping(to, from identity.NodeID, address netip.Addr) []byte {
	a := address.As16()
	return fields{
		text("Node", to.String()), number("SeqNo", 0), text("SourceAddr", a[:]),
		text("SourceNode", from.String()), number("SourcePort", port),
	}.append([]byte{typePing})
}

// ack is the answer to the ping with a sequence number.
func ack(sequence uint64) []byte { return fields{number("SeqNo", sequence)}.append([]byte{typeAck}) }

// The states of members in an exchange; all others mean that the member is gone.
const (
	exchangedAlive   = 0
	exchangedSuspect = 1
)

// exchange begins what each side of a stream sends: a list of members.
type exchange struct {
	join  bool
	count uint64
}

// readExchange reads up to the first member. The other side may report an error instead.
func readExchange(r source) (exchange, error) {
	kind, err := r.ReadByte()
	if err != nil {
		return exchange{}, err
	}
	f, err := readFields(r)
	switch {
	case err != nil:
		return exchange{}, err
	case kind == typeError:
		return exchange{}, fmt.Errorf("the other member failed: %q", f.text("Error"))
	case kind != typeExchange:
		return exchange{}, fmt.Errorf("%w of type %d on a stream", errMessage, kind)
	case f.get("UserStateLen").number > 0:
		return exchange{}, fmt.Errorf("%w: an exchange with %d bytes for users", errMessage, f.get("UserStateLen").number)
	}
	return exchange{join: f.get("Join").number > 0, count: f.get("Nodes").number}, nil
}

// readMember reads one member of an exchange.
func readMember(r source) (statement, error) {
	f, err := readFields(r)
	if err != nil {
		return statement{}, err
	}
	id, err := identity.ParseNodeID(f.text("Name"))
	s := statement{kind: typeDead, member: id, order: f.get("Incarnation").number, record: f.get("Meta").text}
	switch f.get("State").number {
	case exchangedAlive:
		s.kind = typeAlive
	case exchangedSuspect:
		s.kind = typeSuspect
	}
	return s, err
}

// append appends the exchange, with the count of members that follow.
func (e exchange) append(b []byte) []byte {
	join := field{name: "Join", kind: isBool}
	if e.join {
		join.number = 1
	}
	return fields{join, number("Nodes", e.count), number("UserStateLen", 0)}.append(append(b, typeExchange))
}

// appendMember appends a member of an exchange, which is alive or suspect.
func (s statement) appendMember(b []byte, address netip.Addr) []byte {
	a, state := address.As16(), uint64(exchangedAlive)
	if s.kind == typeSuspect {
		state = exchangedSuspect
	}
	return fields{
		text("Addr", a[:]), number("Incarnation", s.order), text("Meta", s.record), text("Name", s.member.String()),
		number("Port", port), number("State", state), text("Vsn", protocol),
	}.append(b)
}
