package usbip_test

import (
	"bytes"
	"testing"
	"testing/synctest"
	"time"

	"github.com/serialspan/serialspan/bridge/line"
	"github.com/serialspan/serialspan/tests/internal/usbip"
)

// The FT232B must send data to the host at the times described in FTDI AN232B-04. Reads are 64 bytes, or 512 as in
// the Linux driver.
func TestLatencyTimer(t *testing.T) {
	const ms = time.Millisecond
	vendor := func(request, value, index byte) [8]byte { return [8]byte{0x40, request, value, index} }
	for name, row := range map[string]struct {
		setup [][8]byte // control transfers to send first
		said  []byte    // written 3 ms after plugging in; if nil, modem lines change instead
		room  int       // size of the host's read
		want  []byte
		after time.Duration // when the read must complete, measured from plugging in
	}{
		"short, never set": {said: []byte("reply"), room: 512, want: []byte("\x01\x60reply"), after: 16 * ms},
		"short, 1 ms":      {setup: [][8]byte{vendor(9, 1, 0)}, said: []byte("reply"), room: 512, want: []byte("\x01\x60reply"), after: 4 * ms},
		"short, 40 ms":     {setup: [][8]byte{vendor(9, 40, 0)}, said: []byte("reply"), room: 512, want: []byte("\x01\x60reply"), after: 40 * ms},
		"a full packet":    {said: bytes.Repeat([]byte("x"), 63), room: 64, want: append([]byte("\x01\x60"), bytes.Repeat([]byte("x"), 62)...), after: 3 * ms},
		"full, read has room": {
			said: bytes.Repeat([]byte("x"), 62), room: 512,
			want: append(append([]byte("\x01\x60"), bytes.Repeat([]byte("x"), 62)...), 1, 0x60), after: 19 * ms, // the timer restarted at 3 ms
		},
		"event character":     {setup: [][8]byte{vendor(6, 'y', 1)}, said: []byte("reply"), room: 512, want: []byte("\x01\x60reply"), after: 3 * ms},
		"event character off": {setup: [][8]byte{vendor(6, 'y', 1), vendor(6, 'y', 0)}, said: []byte("reply"), room: 512, want: []byte("\x01\x60reply"), after: 16 * ms},
		"modem line":          {room: 512, want: []byte{0xa1, 0x60}, after: 3 * ms},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				d := usbip.New(usbip.Config{Kind: usbip.FT232B})
				defer d.Close()
				h := plug(t, d)
				began := time.Now()
				for _, setup := range row.setup {
					if status, _ := h.control(setup, nil); status != 0 {
						t.Fatalf("control % x: status %d, want 0", setup, status)
					}
				}

				h.message(1, 1, 1, 0, row.room, [8]byte{}, nil)
				time.AfterFunc(3*ms, func() {
					if row.said == nil {
						d.SetModem(line.DSR | line.DCD)
					} else if _, err := d.Write(row.said); err != nil {
						t.Error(err)
					}
				})

				_, _, _, got := h.answer(true)
				if took := time.Since(began); !bytes.Equal(got, row.want) || took != row.after {
					t.Errorf("read % x after %v, want % x after %v", got, took, row.want, row.after)
				}

				_ = h.conn.Close()
				<-h.ended
			})
		})
	}
}

func TestFTDIAnswers(t *testing.T) {
	d := usbip.New(usbip.Config{Kind: usbip.FT232B})
	defer d.Close()
	h := plug(t, d)

	if _, timer := h.control([8]byte{0xc0, 10, 0, 0, 0, 0, 1, 0}, nil); !bytes.Equal(timer, []byte{16}) || d.Latency() != 16*time.Millisecond {
		t.Errorf("the latency timer is % x, %v; want 16 ms", timer, d.Latency())
	}
	if h.control([8]byte{0, 9, 1, 0, 0, 0, 0, 0}, nil); d.Latency() != 16*time.Millisecond {
		t.Errorf("latency timer after SET_CONFIGURATION = %v, want 16ms", d.Latency())
	}

	d.SetModem(line.CTS)
	if _, modem := h.control([8]byte{0xc0, 5, 0, 0, 0, 0, 2, 0}, nil); !bytes.Equal(modem, []byte{0x11, 0x60}) {
		t.Errorf("modem status = % x, want 11 60", modem)
	}

	if status, _ := h.control([8]byte{0xc0, 0x90, 0, 0, 0, 0, 2, 0}, nil); status != -32 {
		t.Errorf("unsupported EEPROM read: status %d, want -32", status)
	}

	if all := d.Transfers(); len(all) != 4 || all[2].Request != 5 || all[1].At.Before(all[0].At) {
		t.Errorf("transfers = %+v, want 4 in time order, with request 5 third", all)
	}
}
