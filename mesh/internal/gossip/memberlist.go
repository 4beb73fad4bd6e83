package gossip

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"net/netip"

	"github.com/hashicorp/memberlist"

	"github.com/serialspan/serialspan/mesh/identity"
)

// memberlist does not export its message types, but this package has to read them: vet.go checks what other
// members send, and rumour.go redirects rumours to the overlay. This file describes their format. The format
// is part of memberlist's protocol, so it should not change. If it does, TestRealMessages fails, because
// that test has the real memberlist produce each type of message.
//
//	packet    message
//	          7 ‖ count (1) ‖ length of each message (2, big endian) ‖ messages
//	          12 ‖ CRC (4) ‖ one of the above
//	message   type (1) ‖ fields (msgpack.go)
//	          8 ‖ one of our frames (frame.go)
//	stream    6 ‖ fields ‖ fields of each member
//	          13 ‖ fields

// These are memberlist's message types.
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
	checkedHeader = 1 + 4 // size of the type and the CRC in a packet of typeChecked
	maxCompound   = 255   // most messages in a packet of typeCompound
)

// protocol is the version array that our members announce, as memberlist's BuildVsnArray builds it. It has
// the lowest, highest and current version of memberlist's protocol, and then the same three for the delegate.
var protocol = []byte{memberlist.ProtocolVersionMin, memberlist.ProtocolVersionMax, memberlist.ProtocolVersion2Compatible, 0, 0, 0}

// messagesIn splits a packet into its messages, which share the packet's memory. It returns nil if the packet
// is malformed.
func messagesIn(packet []byte) [][]byte {
	if len(packet) > checkedHeader && packet[0] == typeChecked {
		packet = packet[checkedHeader:] // skip the CRC, because decryption has already authenticated the packet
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

// packets combines messages into as few packets as possible, without reordering them. A packet with several
// messages has at most packetBudget bytes.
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

// statement is the decoded content of a message, or of one member's entry in an exchange.
type statement struct {
	kind   byte
	member identity.NodeID // the member that is alive, suspect, dead or being pinged
	order  uint64          // that member's Record.Order, which memberlist calls the incarnation
	record []byte          // that member's record; set only for typeAlive and in an exchange
	author identity.NodeID // the member that made the accusation or sent the ping
}

// readStatement decodes a message of any type except typeUser.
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

// suspectMessage encodes the message in which by suspects member id, whose record has the given order.
func suspectMessage(id identity.NodeID, order uint64, by identity.NodeID) []byte {
	return fields{text("From", by.String()), number("Incarnation", order), text("Node", id.String())}.append([]byte{typeSuspect})
}

// deadMessage encodes the message in which by declares member id dead, whose record has the given order.
func deadMessage(id identity.NodeID, order uint64, by identity.NodeID) []byte {
	return fields{text("From", by.String()), number("Incarnation", order), text("Node", id.String())}.append([]byte{typeDead})
}

// leaveMessage encodes the message that a member has left. In memberlist, that is a dead message from the
// member itself.
func leaveMessage(r Record) []byte { return deadMessage(r.ID, uint64(r.Order), r.ID) }

// isLeaveMessage reports whether a message says that a member has left.
func isLeaveMessage(message []byte) bool {
	if message[0] != typeDead {
		return false
	}
	s, err := readStatement(message)
	return err == nil && s.author == s.member
}

// isRumour reports whether a message is an alive, suspect or dead message. memberlist spreads these to all
// members.
func isRumour(message []byte) bool {
	return message[0] == typeAlive || message[0] == typeSuspect || message[0] == typeDead
}

// aliveMessage encodes the message that a member is alive, with its record and mesh address.
func aliveMessage(r Record, record []byte, address netip.Addr) []byte {
	a := address.As16()
	return fields{
		text("Addr", a[:]), number("Incarnation", uint64(r.Order)), text("Meta", record),
		text("Node", r.ID.String()), number("Port", port), text("Vsn", protocol),
	}.append([]byte{typeAlive})
}

// ping encodes a ping. address is the mesh address of the sender, to which the ack goes.
func ping(to, from identity.NodeID, address netip.Addr) []byte {
	a := address.As16()
	return fields{
		text("Node", to.String()), number("SeqNo", 0), text("SourceAddr", a[:]),
		text("SourceNode", from.String()), number("SourcePort", port),
	}.append([]byte{typePing})
}

// ack encodes the response to the ping with the given sequence number.
func ack(sequence uint64) []byte { return fields{number("SeqNo", sequence)}.append([]byte{typeAck}) }

// These are the states of a member in an exchange. Any other value means that the member is dead or has left.
const (
	exchangedAlive   = 0
	exchangedSuspect = 1
)

// exchange is the header of the member list that each side sends on a stream.
type exchange struct {
	join  bool
	count uint64
}

// readExchange reads the header of a member list. If the other side has sent an error instead, readExchange
// returns that error.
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

// append appends the encoded header to b.
func (e exchange) append(b []byte) []byte {
	join := field{name: "Join", kind: isBool}
	if e.join {
		join.number = 1
	}
	return fields{join, number("Nodes", e.count), number("UserStateLen", 0)}.append(append(b, typeExchange))
}

// appendMember appends one entry of a member list to b. The member must be alive or suspect.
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
