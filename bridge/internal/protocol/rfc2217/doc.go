// Package rfc2217 implements Telnet (RFC 854, 855, 856, 857, 858, 1143) with the COM-PORT-OPTION
// (RFC 2217). This protocol lets programs use a serial port over TCP, including its settings,
// modem lines and break. Machine is the server side, which this comment describes. Client is the
// client side.
//
// The package only translates bytes: it has no socket, goroutine, clock or log, and knows
// no device. The caller carries out the returned commands and data in order.
//
//	            Next ┌─────────┐ Request: data, line, outputs, break, purge …
//	from client ────▶│ Machine │──────────────────────────────▶ to the device
//	            ◀────│         │◀── Modem, Correct ──────────── from the device
//	          Output └─────────┘
//	            ◀─── AppendData ◀───────────────────────── data of the device
//
// # Wire
//
//	IAC IAC                        one byte 255 of data
//	IAC WILL|WONT|DO|DONT option   negotiation
//	IAC SB 44 command value IAC SE a COM-PORT command; 255 in value is doubled
//	IAC BRK                        a break of 250 ms
//
// The server begins with WILL SGA, DO SGA, WILL ECHO, DO BINARY, WILL BINARY, DO COM-PORT.
// It never responds to a request for a state that is already agreed (RFC 1143), so there are
// no loops. It refuses all other options.
//
//   - ECHO: after WILL ECHO a terminal client does not echo what a person types. The server
//     echoes nothing either; the device may.
//   - BINARY: until it is agreed for a direction, CR is sent there as CR NUL or CR LF
//     (RFC 854).
//   - COM-PORT: it is active as soon as one side has agreed. The server then sends
//     NOTIFY-MODEMSTATE immediately, because pyserial fails if a program reads a modem line
//     before the first notification.
//
// # Responses
//
// The server responds to every SET and every query (value 0) immediately, because pyserial times
// out after 3 s. The response is the requested value if Config.Grant allows it, and otherwise the
// current value. pyserial treats any value other than the requested one as a refusal. If the
// device later fails to apply the value, Machine.Correct sends the actual one unprompted.
//
//	command                client  server  value
//	SIGNATURE                   0     100  text; empty asks for the server's
//	SET-BAUDRATE                1     101  4 bytes, or the one-byte code of Cisco IOS
//	SET-DATASIZE                2     102  5 to 8
//	SET-PARITY                  3     103  none 1, odd 2, even 3, mark 4, space 5
//	SET-STOPSIZE                4     104  one 1, two 2, one and a half 3
//	SET-CONTROL                 5     105  flow, break, DTR, RTS; see control
//	NOTIFY-LINESTATE            6     106  poll; the response is always 0
//	NOTIFY-MODEMSTATE           7     107  poll, ModemState
//	FLOWCONTROL-SUSPEND/RESUME  8, 9       from the client only
//	SET-LINESTATE-MASK         10     110  bits of NOTIFY-LINESTATE, 0 at first
//	SET-MODEMSTATE-MASK        11     111  ModemState, 255 at first
//	PURGE-DATA                 12     112  Purge
//
// A missing value counts as 0. Extra bytes are ignored. A value that is not in the tables
// changes nothing, and the response is the current value.
//
// Flow control is one setting for both directions. A client that requests a different one for the
// inbound direction gets the current value as the response. The same is true for flow
// control by DCD, DSR and DTR.
//
// The longer stop bit is 1.5 with 5 data bits, and 2 with more. SET-DATASIZE changes one
// into the other without a notification: a client would mistake an unexpected 104, between
// the responses to its own SETs, for a refusal.
package rfc2217
