//go:build !linux || portable

package port

// hasRS485: the system can switch the direction of an RS-485 line.
const hasRS485 = false
