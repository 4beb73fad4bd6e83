package compat

import (
	"bufio"
	"bytes"
	"context"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"sync"
	"testing"
	"time"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/tests/internal/lab"
	"github.com/serialspan/serialspan/tests/internal/zigbeestick"
	"github.com/serialspan/serialspan/tests/wait"
)

// assistedRadio is a simulated Silicon Labs Zigbee stick, and a program that uses it with "assist: zigbee". The
// stick sends nothing unsolicited, so it does not time out during a slow restart.
type assistedRadio struct {
	t        *testing.T
	stick    *zigbeestick.Stick
	tty      *lab.TTY
	consumer *lab.Agent
	link     string
	app      *os.File
	reader   *bufio.Reader // reads from app
	commands byte          // number of completed commands
}

// The bytes of ASH, from Silicon Labs' UG101.
const (
	ashFlag, ashEscape, ashCancel = 0x7e, 0x7d, 0x1a
	ashACK, ashRST, ashRSTACK     = 0x80, 0xc0, 0xc1
	ashReserved                   = "\x7e\x7d\x11\x13\x18\x1a"
)

func newAssistedRadio(t *testing.T) *assistedRadio {
	r := &assistedRadio{t: t, stick: zigbeestick.New(zigbeestick.SiliconLabs), tty: lab.NewTTY(t)}
	ctx, cancel := context.WithCancel(context.Background())
	var running sync.WaitGroup
	running.Go(func() {
		if err := r.stick.Run(ctx, r.tty); err != nil && ctx.Err() == nil {
			t.Errorf("the Zigbee stick: %v", err)
		}
	})
	t.Cleanup(func() {
		cancel()
		running.Wait()
	})
	return r
}

func (r *assistedRadio) rule() lab.Settings {
	return lab.Settings{"match": lab.Settings{"path": r.tty.Path}, "name": "radio", "kind": "zigbee"}
}

// open attaches the stick, resets it and queries its version, as a Zigbee program does at startup.
func (r *assistedRadio) open(consumer *lab.Agent) {
	r.t.Helper()
	r.consumer, r.link = consumer, filepath.Join(consumer.Dir, "radio")
	consumer.WaitDevice("radio")
	consumer.MustRun("attach", "radio", "--pty", r.link, "--assist", "zigbee")
	r.app = lab.OpenTTY(r.t, r.link)
	r.reader = bufio.NewReader(r.app)
	consumer.WaitAttachment(r.link, client.AttachmentConnected)
	r.send(ashRST)
	if frame := r.receive(); frame[0] != ashRSTACK {
		r.t.Fatalf("response to a reset = % x, want RSTACK", frame)
	}
	r.ask([]byte{0, 0, 13})
	r.wantAnswer()
}

// allowSlowStart moves the stop time in zigbee.json an hour into the future. The agent ignores that file after 10
// s, and a restart can take longer on a busy machine.
func (r *assistedRadio) allowSlowStart(stateDir string) {
	r.t.Helper()
	path := filepath.Join(stateDir, "zigbee.json")
	text, err := os.ReadFile(path)
	found := regexp.MustCompile(`"uptime_ns": (\d+)`).FindSubmatch(text)
	if found == nil {
		r.t.Fatalf("zigbee.json has no time of the stop: %q, %v", text, err)
	}
	stop, _ := strconv.ParseInt(string(found[1]), 10, 64)
	later := fmt.Appendf(nil, `"uptime_ns": %d`, stop+int64(time.Hour))
	if err := os.WriteFile(path, bytes.Replace(text, found[0], later, 1), 0o600); err != nil {
		r.t.Fatal(err)
	}
}

// wantResumed checks that the program continues without resetting the stick after the owner has restarted.
func (r *assistedRadio) wantResumed(owner *lab.Agent) {
	r.t.Helper()
	waitSession(r.t, owner, "radio")
	r.consumer.WaitAttachment(r.link, client.AttachmentConnected)
	r.wantAnswer()
	if events := r.stick.Events(); len(events) != 1 {
		r.t.Errorf("the Zigbee stick has seen %+v, want only the first reset", events)
	}
}

// wantAnswer queries the stick's EUI-64, a response that the assist cannot generate itself.
func (r *assistedRadio) wantAnswer() {
	r.t.Helper()
	const getEUI64 = 0x26
	if answer := r.ask([]byte{0, 1, getEUI64, 0}); !bytes.HasSuffix(answer, bytes.Repeat([]byte{0x5a}, 8)) {
		r.t.Fatalf("the Zigbee stick answers % x, want its address", answer)
	}
	if a := attachmentAt(r.t, r.consumer, r.link); a.Assist != "on" {
		r.t.Fatalf("the Zigbee assist is %q (%s), want on", a.Assist, a.AssistReason)
	}
	wait.Until(r.t, "the Zigbee stick to get its acknowledgement", r.stick.IsIdle)
}

// ask prepends a sequence number to an EZSP command, sends it and returns the response.
func (r *assistedRadio) ask(command []byte) []byte {
	r.t.Helper()
	number := r.commands & 7 // both sides have sent the same number of frames
	r.send(number<<4|number, ashWhitened(append([]byte{r.commands}, command...))...)
	for {
		switch frame := r.receive(); {
		case frame[0] >= ashRST:
			r.t.Fatalf("got the reset or error frame % x, want a data frame", frame)
		case frame[0]>>4 == number:
			r.commands++
			r.send(ashACK | r.commands&7)
			return ashWhitened(frame[1:])
		}
	}
}

func (r *assistedRadio) send(control byte, data ...byte) {
	r.t.Helper()
	body, sum := append([]byte{control}, data...), uint16(0xffff)
	for _, b := range body { // CRC-CCITT
		x := sum>>8 ^ uint16(b)
		x ^= x >> 4
		sum = sum<<8 ^ x<<12 ^ x<<5 ^ x
	}
	var frame []byte
	for _, b := range append(body, byte(sum>>8), byte(sum)) {
		if slices.Contains([]byte(ashReserved), b) {
			frame, b = append(frame, ashEscape), b^0x20
		}
		frame = append(frame, b)
	}
	if _, err := r.app.Write(append(frame, ashFlag)); err != nil {
		r.t.Fatalf("write to the Zigbee stick: %v", err)
	}
}

// receive returns the control byte and the data of the next frame.
func (r *assistedRadio) receive() (body []byte) {
	r.t.Helper()
	_ = r.app.SetDeadline(time.Now().Add(wait.Limit))
	for len(body) < 3 {
		frame, err := r.reader.ReadBytes(ashFlag)
		if err != nil {
			r.t.Fatalf("read from the Zigbee stick: %v", err)
		}
		body = nil
		for i := bytes.LastIndexByte(frame, ashCancel) + 1; i < len(frame)-1; i++ {
			if frame[i] == ashEscape {
				i++
				frame[i] ^= 0x20
			}
			body = append(body, frame[i])
		}
	}
	return body[:len(body)-2]
}

// ashWhitened applies ASH data randomization, which is its own inverse.
func ashWhitened(data []byte) []byte {
	out, noise := bytes.Clone(data), byte(0x42)
	for i := range out {
		out[i] ^= noise
		noise = noise>>1 ^ noise&1*0xb8
	}
	return out
}
