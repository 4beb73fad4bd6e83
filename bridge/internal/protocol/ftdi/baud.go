package ftdi

import "slices"

// clock is the chip's highest baud rate, multiplied by 8 because divisors are in units of 1/8.
const clock = 8 * 3_000_000

// eighths maps bits 14 to 16 of a divisor's code to the divisor's fractional part, in eighths (FTDI
// AN232B-05).
var eighths = [8]uint32{0, 4, 2, 1, 3, 5, 6, 7}

// usualRates lists common baud rates. If the driver sends the code of one of them, baudOf assumes that
// the program asked for that rate.
var usualRates = [...]uint32{
	45, 50, 75, 110, 134, 150, 300, 600, 1200, 1800, 2400, 4800, 7200, 9600, 14400, 19200, 28800, 31250, 38400, 57600, 74880, 76800,
	115200, 128000, 153600, 230400, 250000, 256000, 307200, 460800, 500000, 576000, 921600,
	1000000, 1152000, 1500000, 1843200, 2000000, 2500000, 3000000,
}

// lowestRate is the lowest baud rate whose divisor fits into a code. For lower rates, the driver's
// divisor overflows into the fraction bits, so the code looks like that of a higher rate.
const lowestRate = 184

// codeOf returns the code that the driver sends for a divisor.
func codeOf(divisor uint32) uint32 {
	switch divisor {
	case 8:
		return 0
	case 12:
		return 1
	}
	return (divisor/8 | uint32(slices.Index(eighths[:], divisor%8))<<14) & (1<<17 - 1)
}

// isCodeOf reports whether a driver sends this code for a rate. Older drivers round the divisor down.
func isCodeOf(code, rate uint32) bool {
	return code == codeOf(nearestDivisor(rate)) || code == codeOf(clock/rate)
}

// nearestDivisor returns the divisor that Linux chooses for a baud rate.
func nearestDivisor(rate uint32) uint32 { return (2*clock + rate) / (2 * rate) }

// baudOf returns the baud rate that a program most likely asked for, given the code that the driver
// sent. Many rates share one code, and the real device may be able to distinguish them. So baudOf
// prefers a common rate, and otherwise the roundest one: 115200 rather than 115385.
func baudOf(code uint32) uint32 {
	for _, rate := range usualRates {
		if isCodeOf(code, rate) {
			return rate
		}
	}

	divisor := max(code&0x3fff*8+eighths[code>>14&7], 8)
	exact := (clock + divisor/2) / divisor
	if !isCodeOf(code, exact) { // no integer rate has this divisor, so try the low rates whose divisor overflows
		for rate := uint32(lowestRate - 1); rate > 0; rate-- {
			if isCodeOf(code, rate) {
				return rate
			}
		}
	}

	for step := uint32(100_000); step > 1; step /= 10 {
		if rate := (exact + step/2) / step * step; rate > 0 && nearestDivisor(rate) == divisor {
			return rate
		}
	}
	return exact
}
