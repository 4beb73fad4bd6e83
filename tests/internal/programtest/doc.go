// Package programtest has the test cases for the table in docs/programs.md. Each case runs a real program against a
// simulated device behind a simulated UART, and checks what the UART sees with each access method.
//
//	program ─ PTY, --usb or run ─ agent consumer ═══ agent owner ─ lab.UART ─ device
package programtest
