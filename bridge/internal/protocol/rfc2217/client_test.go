package rfc2217_test

import (
	"bytes"
	"testing"

	"github.com/serialspan/serialspan/bridge/internal/protocol/rfc2217"
	"github.com/serialspan/serialspan/bridge/line"
)

// converse passes bytes between both sides until they are silent. It returns the data for the device.
func converse(t *testing.T, c *rfc2217.Client, server *rfc2217.Machine) (data []byte) {
	t.Helper()
	for range 10 {
		up, down := c.Output(nil), server.Output(nil)
		if len(up)+len(down) == 0 {
			return data
		}
		for len(up) > 0 {
			request, n := server.Next(up)
			data, up = append(data, request.Data...), up[n:]
		}
		if got := c.Decode(nil, down); len(got) > 0 {
			t.Errorf("commands became the data % x", got)
		}
	}
	t.Fatal("the two sides do not stop answering each other")
	return nil
}

func TestClientWithServer(t *testing.T) {
	c := rfc2217.NewClient()
	server := rfc2217.New(rfc2217.Config{
		State: rfc2217.State{Outputs: line.ModemOutputs}, Modem: line.CTS,
		Grant: func(now, wanted rfc2217.State) rfc2217.State { // a port without mark parity, whose RTS stays on
			if wanted.Outputs |= line.RTS; wanted.Line.Parity == line.ParityMark {
				wanted.Line.Parity = now.Line.Parity
			}
			return wanted
		},
	})

	if answered, _ := c.ComPort(); answered {
		t.Error("COM-PORT counts as answered before any answer")
	}
	converse(t, c, server)
	if answered, agreed := c.ComPort(); !answered || !agreed {
		t.Fatalf("ComPort = %v, %v, want answered and agreed", answered, agreed)
	}

	for _, row := range [][2]string{{"9600e71/rtscts", "9600e71/rtscts"}, {"65535n82", "65535n82"}, {"300m81", "300n81"}} {
		asked, _ := line.Parse(row[0])
		want, _ := line.Parse(row[1])
		c.SetLine(asked)
		if _, confirmed := c.Line(); confirmed {
			t.Errorf("%v is confirmed before any answer", asked)
		}
		converse(t, c, server)
		if got, confirmed := c.Line(); got != want || !confirmed || server.State().Line != want {
			t.Errorf("asked for %v: client has %v (confirmed: %v), server has %v; want %v", asked, got, confirmed, server.State().Line, want)
		}
	}

	c.SetOutputs(line.ModemOutputs, 0)
	c.SetBreak(line.DriveOn)
	server.Modem(line.DCD | line.RI)
	all := []byte("\r\x00\r\n\xff\xff\xfa")
	c.Send(all)
	if got := converse(t, c, server); !bytes.Equal(got, all) || !server.State().Break {
		t.Errorf("the device got % x with break %v, want % x with break on", got, server.State().Break, all)
	}
	if on, refused := c.Modem(); on != line.RTS|line.DCD|line.RI || refused != line.RTS {
		t.Errorf("Modem = %v, refused %v; want RTS, DCD and RI, refused RTS", on, refused)
	}
	if got := c.Decode(nil, server.AppendData(nil, all)); !bytes.Equal(got, all) {
		t.Errorf("the client got % x, want % x", got, all)
	}
}

func TestClientRefusedAndSuspended(t *testing.T) {
	c := rfc2217.NewClient()
	c.Output(nil)
	got := c.Decode(nil, []byte("a\xff\xfe\x2c\xff\xfd\x18b\xff\xfa\x2c\x6c\xff\xf0")) // DONT COM-PORT, DO TERMINAL-TYPE, SUSPEND
	if answered, agreed := c.ComPort(); !answered || agreed {
		t.Errorf("ComPort = %v, %v, want answered but not agreed", answered, agreed)
	}
	if !c.Suspended() {
		t.Error("Suspended = false, want true")
	}
	if string(got) != "ab" {
		t.Errorf("data = %q, want ab", got)
	}
	if answer := c.Output(nil); string(answer) != "\xff\xfc\x18" {
		t.Errorf("answer % x, want WONT TERMINAL-TYPE", answer)
	}
}

// FuzzClient checks that the result does not depend on how the server's bytes are split, and is never larger than
// the input.
func FuzzClient(f *testing.F) {
	f.Add([]byte("\xff\xfd\x2cab\xff\xff\xff\xfa\x2c\x65\x00\x00\xff\xff\xff\xff\xff\xf0"), uint8(1))
	f.Add([]byte("\xff\xfa\x2c\x66\x09\xff\xf0\xff\xfa\x2c\x6b\xb0\xff\xfb\x01\xff\xfa\x2c\x69\x09\xff\xf0"), uint8(3))

	f.Fuzz(func(t *testing.T, p []byte, piece uint8) {
		whole, cut := rfc2217.NewClient(), rfc2217.NewClient()
		for _, c := range []*rfc2217.Client{whole, cut} {
			c.SetLine(line.Default())
			c.Output(nil)
		}

		want := whole.Decode(nil, p)
		var got []byte
		for rest := p; len(rest) > 0; {
			n := min(len(rest), int(piece)+1)
			got, rest = cut.Decode(got, rest[:n]), rest[n:]
		}

		answers := whole.Output(nil)
		if !bytes.Equal(got, want) || !bytes.Equal(cut.Output(nil), answers) || len(want)+len(answers) > len(p) {
			t.Errorf("decoded % x whole and % x in pieces, with replies % x; want equal results no larger than the input", want, got, answers)
		}
		one, _ := whole.Line()
		if two, _ := cut.Line(); one != two || one.Check() != nil {
			t.Errorf("line = %v whole and %v in pieces, want equal and valid settings", one, two)
		}

		sender := rfc2217.NewClient()
		sender.Output(nil)
		sender.Send(p)
		if back := rfc2217.NewClient().Decode(nil, sender.Output(nil)); !bytes.Equal(back, p) {
			t.Errorf("sent % x, decoded % x", p, back)
		}
	})
}
