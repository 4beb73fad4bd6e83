package console

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/serialspan/serialspan/bridge/line"
)

// consoleBauds are the rates that Ctrl-U and Ctrl-D select, in bit/s.
var consoleBauds = []uint32{300, 600, 1200, 2400, 4800, 9600, 19200, 38400, 57600, 115200, 230400, 460800, 921600}

// parseLine parses complete line settings, or a baud rate. For a baud rate, the other settings are taken from now.
func parseLine(text string, now line.Settings) (line.Settings, error) {
	baud, err := strconv.ParseUint(text, 10, 32)
	if err != nil {
		var s line.Settings
		if err := s.UnmarshalText([]byte(text)); err != nil {
			return s, err
		}
		return s, s.Check()
	}
	now = cmp.Or(now, line.Default())
	now.Baud = uint32(baud)
	return now, now.Check()
}

// nextLine returns the settings that result from applying a key command to s.
func nextLine(s line.Settings, key action) line.Settings {
	s = cmp.Or(s, line.Default())
	switch key {
	case ctrlU:
		if i, found := slices.BinarySearch(consoleBauds, s.Baud); !found && i < len(consoleBauds) {
			s.Baud = consoleBauds[i]
		} else if i+1 < len(consoleBauds) {
			s.Baud = consoleBauds[i+1]
		}
	case ctrlD:
		if i, _ := slices.BinarySearch(consoleBauds, s.Baud); i > 0 {
			s.Baud = consoleBauds[i-1]
		}
	case ctrlY:
		s.Parity = (s.Parity + 1) % (line.ParitySpace + 1)
	case ctrlI:
		s.DataBits--
		if s.DataBits < 5 {
			s.DataBits = 8
		}
		return withStop(s, s.StopBits != line.StopOne)
	case ctrlJ:
		return withStop(s, s.StopBits == line.StopOne)
	case ctrlF:
		s.Flow = (s.Flow + 1) % (line.FlowXONXOFF + 1)
	}
	return s
}

// withStop returns s with one stop bit, or with two if long is true. With 5 data bits, long means one and a half.
func withStop(s line.Settings, long bool) line.Settings {
	switch {
	case !long:
		s.StopBits = line.StopOne
	case s.DataBits == 5:
		s.StopBits = line.StopOneAndHalf
	default:
		s.StopBits = line.StopTwo
	}
	return s
}

// modemText formats the known modem lines, as in "DTR on, RTS off, CTS on".
func modemText(known, on line.ModemLines) string {
	if known == 0 {
		return "no modem lines"
	}
	var parts []string
	for _, one := range []line.ModemLines{line.DTR, line.RTS, line.CTS, line.DSR, line.DCD, line.RI} {
		if known.Has(one) {
			parts = append(parts, fmt.Sprintf("%s %s", strings.ToUpper(one.String()), onOff(on.Has(one))))
		}
	}
	return strings.Join(parts, ", ")
}
