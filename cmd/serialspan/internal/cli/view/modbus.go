package view

import (
	"fmt"
	"time"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/cmd/serialspan/internal/cli/output"
)

// printModbus prints a line for each unit on this node's Modbus buses.
func printModbus(p *output.Page, units []client.ModbusUnit) {
	for _, u := range units {
		text := fmt.Sprintf("%s unit %d: requests %d, timeouts %d, CRC errors %d, expired %d", u.Device, u.Unit, u.Requests, u.Timeouts, u.CRCErrors, u.Expired)
		text += unlessZero("cancelled", u.Cancelled) + unlessZero("refused", u.Refused) + unlessZero("late answers", u.Late)
		if u.Answers > 0 {
			text += fmt.Sprintf(", answers in %.1f ms", 1000*time.Duration(u.AnswerTime).Seconds()/float64(u.Answers))
		}
		p.Line("modbus", "%s", text)
	}
}

// unlessZero returns a count for the end of a list; "" for 0.
func unlessZero(name string, n uint64) string {
	if n == 0 {
		return ""
	}
	return fmt.Sprintf(", %s %d", name, n)
}
