package client

import (
	"fmt"
	"time"

	"github.com/serialspan/serialspan/bridge/profile"
	"github.com/serialspan/serialspan/bridge/session"
)

// KindModbus is a port for Modbus TCP clients.
const KindModbus Kind = session.ModbusKind

// minAnswerWithin is the minimum of AttachmentSpec.AnswerWithin. No bus responds faster.
const minAnswerWithin = 10 * time.Millisecond

// isValidAnswerWithin reports whether d is in range, or is 0 for the default.
func isValidAnswerWithin(d time.Duration) bool {
	return d == 0 || (d >= minAnswerWithin && d <= session.MaxAnswerWithin)
}

// answerWithinAdvice returns the next step for a value that is out of range.
func answerWithinAdvice() string {
	return fmt.Sprintf("use %v to %v, a little less than the program's timeout", minAnswerWithin, session.MaxAnswerWithin)
}

// ModbusUnit counts the requests for one unit of a Modbus bus, since its owner published the device.
type ModbusUnit struct {
	Device    string `json:"device"`
	Unit      int    `json:"unit"`       // 0 for broadcasts
	Requests  uint64 `json:"requests"`   // requests that were sent
	Answers   uint64 `json:"answers"`    // responses, including exceptions
	Timeouts  uint64 `json:"timeouts"`   // requests without a response
	CRCErrors uint64 `json:"crc_errors"` // requests with a damaged response
	Expired   uint64 `json:"expired"`    // requests that waited too long, and were not sent
	Cancelled uint64 `json:"cancelled"`  // requests whose program replaced them or left before they were sent
	Refused   uint64 `json:"refused"`    // write requests from programs that may only read
	Late      uint64 `json:"late"`       // responses that arrived after their requests were counted in Timeouts
	// AnswerTime is the sum of all response times, each measured from writing the request to the last byte
	// of the response.
	AnswerTime Seconds `json:"answer_time_s"`
}

// ModbusRequests counts the Modbus requests of an attachment by their outcome.
type ModbusRequests struct {
	Answered   uint64 `json:"answered"`   // includes broadcasts, and exceptions from units
	Unanswered uint64 `json:"unanswered"` // may have been sent, but got no response in time
	Unsent     uint64 `json:"unsent"`     // expired before they were sent
	Cancelled  uint64 `json:"cancelled"`  // the program replaced them or left before they were sent
	Late       uint64 `json:"late"`       // the response arrived after the program had stopped waiting
}

// checkModbus checks answer_within, and rejects the options that a Modbus TCP port does not support.
func (s AttachmentSpec) checkModbus(addError func(code Code, key, next, format string, args ...any)) {
	if within := time.Duration(s.AnswerWithin); !isValidAnswerWithin(within) {
		addError(Invalid, "answer_within", answerWithinAdvice(), "%v is not supported", within)
	}
	if s.Kind() != KindModbus {
		return
	}

	for _, option := range []struct {
		key   string
		isSet bool
		why   string
	}{
		{"busy", s.Busy != "" && s.Busy != profile.BusyShare, "all Modbus TCP clients share the bus"},
		{"take", s.Take == TakeForce, "a Modbus bus is shared"},
		{"line", !s.Line.IsZero(), "only the device's rule can change the line settings of a Modbus bus"},
		{"gather", s.Gather != 0, "a Modbus TCP client always gets each response in one piece"},
		{"assist", s.Assist != "", "applies only to Z-Wave and Zigbee sticks"},
	} {
		if option.isSet {
			addError(Invalid, option.key, "remove it", "%s", option.why)
		}
	}
}
