package console

import (
	"errors"
	"fmt"
	"strings"
	"sync/atomic"
	"time"
	"unicode/utf8"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/bridge/line"
)

// Keys is the help text that lists the console's key commands.
const Keys = `  Ctrl-A Ctrl-X   quit
  Ctrl-A Ctrl-V   show device, line settings, modem lines and byte counts
  Ctrl-A Ctrl-B   set the baud rate or line settings: 9600, 9600e71/rtscts
  Ctrl-A Ctrl-U   next higher baud rate
  Ctrl-A Ctrl-D   next lower baud rate
  Ctrl-A Ctrl-Y   next parity: none, odd, even, mark, space
  Ctrl-A Ctrl-I   next number of data bits: 8, 7, 6, 5
  Ctrl-A Ctrl-J   toggle between 1 and 2 stop bits
  Ctrl-A Ctrl-F   next flow control: none, rtscts, xonxoff
  Ctrl-A Ctrl-T   toggle DTR
  Ctrl-A Ctrl-G   toggle RTS
  Ctrl-A Ctrl-\   send a 250 ms break
  Ctrl-A Ctrl-S   send a file, byte for byte; Ctrl-C stops it
  Ctrl-A Ctrl-A   send Ctrl-A
  Ctrl-A Ctrl-H   show these keys; also Ctrl-A ?
Any other key after Ctrl-A is ignored.
`

// The keys, as a terminal in raw mode sends them.
const (
	ctrlA         = 0x01
	ctrlB         = 0x02
	ctrlC         = 0x03
	ctrlD         = 0x04
	ctrlF         = 0x06
	ctrlG         = 0x07
	ctrlH         = 0x08
	ctrlI         = 0x09
	ctrlJ         = 0x0a
	enter         = 0x0d
	ctrlS         = 0x13
	ctrlT         = 0x14
	ctrlU         = 0x15
	ctrlV         = 0x16
	ctrlX         = 0x18
	ctrlY         = 0x19
	escape        = 0x1b
	ctrlBackslash = 0x1c
	backspace     = 0x7f
)

// action is what the console must do after sending bytes: nothing (sendOnly), quit, answer, abort, or the
// command for the key that followed Ctrl-A.
type action int

const (
	sendOnly action = 0
	quit     action = ctrlX
	answer   action = 0x100 // the user has completed the input at a prompt
	abort    action = 0x101 // stop sending a file
)

// consoleCommands are the keys that are commands after Ctrl-A, without Ctrl-A itself.
const consoleCommands = "\x02\x04\x06\x07\x08\x09\x0a\x13\x14\x15\x16\x18\x19\x1c?"

// consolePort has the methods of a port that the keys need.
type consolePort interface {
	Line() line.Settings
	SetLine(s line.Settings) error
	Modem() (known, on line.ModemLines)
	SetDTR(on bool) error
	SetRTS(on bool) error
	Break(length time.Duration) error
}

// consoleKeys interprets the keys of picocom(1): Ctrl-A, then a command.
type consoleKeys struct {
	escape   Escape         // the key that is typed in place of Ctrl-A
	messages *messageWriter // shows messages to the user
	status   func() string  // returns the status line
	port     consolePort
	file     *consoleFile                  // sends files
	backlog  *backlog                      // typed bytes that are waiting for the pacer
	pending  bool                          // Ctrl-A was typed, so the next key is a command
	prompt   *prompt                       // the open prompt; if nil, typed bytes go to the device
	line     atomic.Pointer[line.Settings] // last settings that the user asked for
}

// wasRequested reports whether an event shows the line settings that the user last requested with a key. A nil
// consoleKeys returns false.
func (k *consoleKeys) wasRequested(e client.PortEvent) bool {
	if k == nil || e.Kind != client.PortLine {
		return false
	}
	asked := k.line.Load()
	return asked != nil && *asked == e.Line
}

// prompt is a question to the user.
type prompt struct {
	typed []byte
	then  func(answer string) // not called if the user cancels
}

// feed processes typed bytes. It returns the bytes to send to the device, the action to perform after that, and
// the typed bytes that follow the action. send shares memory with p.
func (k *consoleKeys) feed(p []byte) (send []byte, do action, rest []byte) {
	send = p[:0]
	for i, b := range p {
		switch key := k.escape.swap(b); {
		case k.pending:
			k.pending = false
			if key == ctrlA && k.prompt == nil && !k.file.busy() {
				send = append(send, b)
			} else if strings.IndexByte(consoleCommands, key) >= 0 && (key == ctrlX || k.prompt == nil) {
				return send, action(key), p[i+1:]
			}
		case key == ctrlA:
			k.pending = true
		case k.prompt != nil:
			if k.edit(b) {
				return send, answer, p[i+1:]
			}
		case k.file.busy():
			if b == ctrlC {
				return send, abort, p[i+1:]
			}
		default:
			send = append(send, b)
		}
	}

	return send, sendOnly, nil
}

// ask shows a question. Lines end with CR LF, since the terminal is in raw mode.
func (k *consoleKeys) ask(question string, then func(string)) {
	k.prompt = &prompt{then: then}
	fmt.Fprintf(k.messages, "\r\n*** %s: ", question)
}

// edit handles one key at a prompt and echoes it. It returns true when the input is complete.
func (k *consoleKeys) edit(b byte) bool {
	p := k.prompt
	switch {
	case b == enter || b == ctrlJ:
		fmt.Fprint(k.messages, "\r\n")
		return true
	case b == ctrlC || b == escape:
		k.prompt = nil
		fmt.Fprint(k.messages, "\r\n*** nothing was done\r\n")
	case b == ctrlH || b == backspace:
		if _, size := utf8.DecodeLastRune(p.typed); size > 0 {
			p.typed = p.typed[:len(p.typed)-size]
			fmt.Fprint(k.messages, "\b \b")
		}
	case b >= ' ' && len(p.typed) < 4096:
		p.typed = append(p.typed, b)
		k.messages.Write([]byte{b})
	}
	return false
}

// consoleBreak is the length of a break: a quarter of a second, as with tcsendbreak(3).
const consoleBreak = 250 * time.Millisecond

// do carries out an action and shows the result.
func (k *consoleKeys) do(a action) {
	switch a {
	case sendOnly:
	case answer:
		p := k.prompt
		k.prompt = nil
		if text := strings.TrimSpace(string(p.typed)); text != "" {
			p.then(text)
		} else {
			k.messages.show("nothing was done")
		}
	case abort:
		k.file.abort()
	case ctrlV:
		k.messages.show(k.status())
	case ctrlH, '?':
		fmt.Fprintf(k.messages, "\r\n*** %s\r\n", strings.ReplaceAll(strings.TrimRight(k.escape.rename(Keys), "\n"), "\n", "\r\n*** "))
	default:
		if k.file.busy() {
			k.messages.show("a file is being sent; Ctrl-C stops it")
			return
		}
		if k.backlog.busy() {
			k.messages.show("what you typed is still being sent, so nothing was done; Ctrl-C stops it")
			return
		}

		k.command(a)
	}
}

// command carries out the actions that change the device or send to it.
func (k *consoleKeys) command(a action) {
	switch a {
	case ctrlB:
		k.ask("baud rate or line settings", func(text string) { k.setLine(parseLine(text, k.port.Line())) })
	case ctrlU, ctrlD, ctrlY, ctrlI, ctrlJ, ctrlF:
		k.setLine(nextLine(k.port.Line(), a), nil)
	case ctrlT:
		k.toggle(line.DTR, k.port.SetDTR)
	case ctrlG:
		k.toggle(line.RTS, k.port.SetRTS)
	case ctrlBackslash:
		k.outcome("break sent", k.port.Break(consoleBreak))
	case ctrlS:
		k.ask("file to send", func(path string) {
			if err := k.file.start(path); err != nil {
				k.outcome("", err)
			}
		})
	}
}

// outcome shows the error, or the message done if err is nil.
func (k *consoleKeys) outcome(done string, err error) {
	if err != nil {
		done = err.Error()
	}
	k.messages.show(done)
}

func (k *consoleKeys) setLine(s line.Settings, err error) {
	if err == nil {
		k.line.Store(&s)
		err = k.port.SetLine(s)
	}
	k.outcome(fmt.Sprintf("line settings are %v", s), err)
}

// toggle switches an output to the opposite of its last known state.
func (k *consoleKeys) toggle(output line.ModemLines, set func(bool) error) {
	_, now := k.port.Modem()
	on := !now.Has(output)
	k.outcome(fmt.Sprintf("%s is %s", strings.ToUpper(output.String()), onOff(on)), set(on))
}

func onOff(on bool) string {
	if on {
		return "on"
	}
	return "off"
}

// Escape is the key that begins each command of a console. The zero value is Ctrl-A. Typing the
// key twice sends it to the device, so a command that has the same key moves to Ctrl-A. For example,
// with the escape key Ctrl-T, Ctrl-T Ctrl-A toggles DTR.
type Escape struct{ key byte }

// escapeKeys are the keys that may form the escape key together with Ctrl. The other keys would produce Enter,
// Tab, Backspace, Esc, or Ctrl-C, which stops the sending of a file.
const escapeKeys = `ABDEFGKLNOPQRSTUVWXYZ\]^_`

// controlBit is the bit that Ctrl clears in the code of a key.
const controlBit = 0x40

// Set parses a key such as ctrl-t, ^T or t. It implements pflag.Value.
func (e *Escape) Set(text string) error {
	name := strings.ToUpper(text)
	for _, prefix := range []string{"CTRL-", "CTRL+", "C-", "^"} {
		if rest, ok := strings.CutPrefix(name, prefix); ok && rest != "" {
			name = rest
			break
		}
	}
	if len(name) != 1 || !strings.Contains(escapeKeys, name) {
		return errors.New("use a control key such as ctrl-t or ctrl-], but not Ctrl with C, H, I, J, M or [")
	}
	e.key = name[0] &^ controlBit
	return nil
}

// Type implements pflag.Value.
func (Escape) Type() string { return "key" }

// String returns the name of the key, such as Ctrl-A.
func (e Escape) String() string { return "Ctrl-" + string(rune(e.code()|controlBit)) }

// code returns the byte that a terminal sends for the key.
func (e Escape) code() byte { return max(e.key, ctrlA) }

// swap exchanges the escape key and Ctrl-A. The rest of the code can then treat Ctrl-A as the escape key.
func (e Escape) swap(typed byte) byte {
	switch typed {
	case e.code():
		return ctrlA
	case ctrlA:
		return e.code()
	}
	return typed
}

// rename exchanges the names of the escape key and Ctrl-A in a help text such as Keys.
func (e Escape) rename(text string) string {
	return strings.NewReplacer("Ctrl-A", e.String(), e.String(), "Ctrl-A").Replace(text)
}
