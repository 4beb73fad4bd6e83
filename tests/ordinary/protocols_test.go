package ordinary

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"strings"
)

// protocol creates numbered messages, and the framers that carry them. It shares no code with the product.
type protocol interface {
	// request returns a command that the device responds to.
	request(number int) string
	// respond returns the device's response, or "" if the message needs none.
	respond(message string) string
	// report returns what the device sends by itself, or "" if it never does.
	report(number int) string
	newFramer() framer
}

// framer is the state of the protocol at one end of an open port.
type framer interface {
	// frame returns the bytes for a message.
	frame(message string) []byte
	// cut takes the first frame from p. size is 0 if the frame is incomplete. message is "" for a frame that only
	// serves the link, and reply is the acknowledgement, if any. Invalid bytes are returned as a message.
	cut(p []byte) (size int, message string, reply []byte)
}

// textLines is a protocol of lines, in which "get" has a response and "set" has none.
type textLines struct{}

func (textLines) request(number int) string { return fmt.Sprint("get ", number) }
func (textLines) report(number int) string  { return fmt.Sprint("report ", number) }
func (textLines) newFramer() framer         { return textLines{} }
func (textLines) frame(line string) []byte  { return []byte(line + "\n") }

func (textLines) respond(line string) string {
	if number, isRequest := strings.CutPrefix(line, "get "); isRequest {
		return "value " + number
	}
	return ""
}

func (textLines) cut(p []byte) (int, string, []byte) {
	line, _, isComplete := bytes.Cut(p, []byte("\n"))
	if !isComplete {
		return 0, "", nil
	}
	return len(line) + 1, string(line), nil
}

// scpi queries a multimeter's channels. Every sixth query is slow.
type scpi struct{ textLines }

const slowQuery = "MEAS:RES?"

func (scpi) report(int) string { return "" }

func (scpi) request(number int) string {
	if number%6 == 0 {
		return fmt.Sprintf("%s (@%d)", slowQuery, number)
	}
	return fmt.Sprintf("MEAS:VOLT? (@%d)", number)
}

func (scpi) respond(query string) string {
	_, channel, _ := strings.Cut(strings.TrimSuffix(query, ")"), "@")
	return "+" + channel + ".0E+00"
}

// zwaveFrames is Z-Wave's Serial API. A message is the type, the function and the payload.
type zwaveFrames struct{}

const (
	zwaveStart, zwaveAck = 0x01, 0x06
	// zwaveAskHome is the request with which the agent identifies a stick that it offers through ESPHome.
	zwaveAskHome = "\x00\x20"
)

func (zwaveFrames) request(number int) string { return fmt.Sprintf("\x00\x41%05d", number) }
func (zwaveFrames) report(number int) string  { return fmt.Sprintf("\x00\x04%05d", number) }
func (zwaveFrames) newFramer() framer         { return zwaveFrames{} }

func (zwaveFrames) respond(message string) string {
	if message == zwaveAskHome {
		return "\x01\x20\xc0\xff\xee\x01\x01"
	}
	return "\x01" + message[1:]
}

func (zwaveFrames) frame(message string) []byte {
	frame := append([]byte{zwaveStart, byte(len(message) + 1)}, message...)
	checksum := byte(0xff)
	for _, b := range frame[1:] {
		checksum ^= b
	}
	return append(frame, checksum)
}

func (z zwaveFrames) cut(p []byte) (int, string, []byte) {
	switch {
	case p[0] == zwaveAck:
		return 1, "", nil
	case p[0] != zwaveStart:
		return 1, string(p[:1]), nil
	case len(p) < 2 || len(p) < int(p[1])+2:
		return 0, "", nil
	}

	frame := p[:int(p[1])+2]
	if len(frame) > 3 {
		if message := string(frame[2 : len(frame)-1]); bytes.Equal(z.frame(message), frame) {
			return len(frame), message, []byte{zwaveAck}
		}
	}
	return len(frame), string(frame), nil
}

// modbusRTU reads one register of unit 1, whose value is its address.
type modbusRTU struct{}

func (modbusRTU) report(int) string { return "" }
func (modbusRTU) newFramer() framer { return modbusRTU{} }

func (modbusRTU) request(number int) string {
	return string([]byte{1, 3, byte(number >> 8), byte(number), 0, 1})
}

func (modbusRTU) respond(request string) string {
	if len(request) != 6 || request[0] != 1 {
		return ""
	}
	return "\x01\x03\x02" + request[2:4]
}

func (modbusRTU) frame(message string) []byte {
	crc := uint16(0xffff)
	for _, b := range []byte(message) {
		crc ^= uint16(b)
		for range 8 {
			crc = crc>>1 ^ 0xa001*(crc&1)
		}
	}
	return binary.LittleEndian.AppendUint16([]byte(message), crc)
}

func (m modbusRTU) cut(p []byte) (int, string, []byte) {
	if len(p) < 3 {
		return 0, "", nil
	}

	size := 8 // a request; no register's address begins with a 2
	switch {
	case p[1]&0x80 != 0:
		size = 5 // an exception
	case p[2] == 2:
		size = 7
	}
	if len(p) < size {
		return 0, "", nil
	}

	if message := string(p[:size-2]); bytes.Equal(m.frame(message), p[:size]) {
		return size, message, nil
	}
	return size, string(p[:size]), nil
}

// modbusWithAbsentUnit sends every sixth request to a unit that does not exist.
type modbusWithAbsentUnit struct{ modbusRTU }

func (m modbusWithAbsentUnit) request(number int) string {
	request := m.modbusRTU.request(number)
	if number%6 == 0 {
		return "\x09" + request[1:]
	}
	return request
}
