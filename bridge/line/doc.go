// Package line has the values that describe a serial line: its settings
// (baud rate, data bits, parity, stop bits, flow control) and its modem lines.
// It opens no device.
//
// The configuration, the registry and the wire use the same text form of Settings:
//
//	115200n81            baud rate, parity letter, data bits, stop bits
//	9600e71
//	50o51.5              1.5 stop bits
//	57600n81/rtscts      with flow control: rtscts or xonxoff
//
// Parity letters are n (none), o (odd), e (even), m (mark) and s (space).
//
// For people, Settings.UnmarshalText also reads 9600 (which is 9600n81), "9600 8N1",
// "9600,8,N,1", "115200-8-N-1", "115.2k 7 even 1 RTS/CTS" and the like.
package line
