package ftdi

import "slices"

// clock is the chip's highest baud rate, times 8: a divisor counts in eighths.
const clock = 8 * 3_000_000

// eighths are the fractions of a divisor, by bits 14 to 16 of its code (FTDI AN232B-05).
var eighths = [8]uint32{0, 4, 2, 1, 3, 5, 6, 7}

// usualRates are meant if their divisor is the requested one.
var usualRates = [...]uint32{
	45, 50, 75, 110, 134, 150, 300, 600, 1200, 1800, 2400, 4800, 7200, 9600, 14400, 19200, 28800, 31250, 38400, 57600, 74880, 76800,
	115200, 128000, 153600, 230400, 250000, 256000, 307200, 460800, 500000, 576000, 921600,
	1000000, 1152000, 1500000, 1843200, 2000000, 2500000, 3000000,
}

// lowestRate is the lowest whose divisor fits into a code. For lower ones the driver sends the bits that
// overflow in the place of the fraction, and the code is that of a higher rate.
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

// baudOf returns the baud rate that a program has asked for, if the driver sends this code. Many
// rates have one code, and the device may be able to tell them apart. So it returns a usual rate, or
// else the roundest: 115200 and not 115385.
func baudOf(code uint32) uint32 {
	for _, rate := range usualRates {
		if isCodeOf(code, rate) {
			return rate
		}
	}
	divisor := max(code&0x3fff*8+eighths[code>>14&7], 8)
	exact := (clock + divisor/2) / divisor
	if !isCodeOf(code, exact) { // no whole number is meant, unless the divisor has overflowed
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
