package publish_test

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/serialspan/serialspan/bridge/internal/bridgetest"
	"github.com/serialspan/serialspan/bridge/line"
	"github.com/serialspan/serialspan/bridge/profile"
	"github.com/serialspan/serialspan/bridge/publish"
	"github.com/serialspan/serialspan/bridge/session"
)

var linesOff = profile.Rule{DTR: line.DriveOff, RTS: line.DriveOff}

// rig is a transmitter on a plain adapter.
type rig struct {
	*bridgetest.Fixture
	port *bridgetest.Port
}

func atRig(t *testing.T, title string, rule profile.Rule, test func(rig)) {
	t.Run(title, func(t *testing.T) {
		synctest.Test(t, func(t *testing.T) {
			adapter := bridgetest.USB(bridgetest.Pinned.Path, "0403", "6001", "RIG00001", "2-1")
			rule.Match, rule.Name = profile.Match{Path: adapter.Path}, "rig"
			f := bridgetest.NewFixture(t, publish.Config{Policy: profile.Policy{Rules: []profile.Rule{rule}}}, adapter)
			defer f.Close()
			test(rig{f, f.Port(adapter.Path)})
		})
	})
}

func (r rig) open(kind string) *bridgetest.Peer {
	return r.DialOwner(session.Open{Device: "rig", Kind: kind})
}

// setFor switches on the outputs in on, switches off the others in mask, and then waits.
func setFor(p *bridgetest.Peer, mask, on line.ModemLines, wait time.Duration) {
	p.Control(session.Control{Kind: session.KindModem, Mask: uint64(mask), Bits: uint64(on)})
	time.Sleep(wait)
	synctest.Wait()
}

// key starts a program that switches RTS off, and later on.
func (r rig) key(kind string) *bridgetest.Peer {
	p := r.open(kind)
	setFor(p, line.ModemOutputs, line.DTR, 2*time.Second)
	setFor(p, line.RTS, line.RTS, time.Second)
	r.want("while the program transmits", line.ModemOutputs)
	return p
}

func (r rig) want(when string, want line.ModemLines) {
	r.T.Helper()
	synctest.Wait()
	if got, _ := r.port.Modem(); got&line.ModemOutputs != want {
		r.T.Errorf("the outputs %s are %v, want %v; their history is %q", when, got&line.ModemOutputs, want, r.port.Happened())
	}
}

func TestEndOfSessionReleasesATransmitter(t *testing.T) {
	for name, rule := range map[string]profile.Rule{"no options": {}, "lines off": linesOff} {
		for _, kind := range []string{"rfc2217", "port", "console"} {
			atRig(t, name+", "+kind+" closes", rule, func(r rig) {
				p := r.key(kind)
				changes := len(r.port.Happened())
				p.Close()
				r.want("after the close", 0)
				if got := r.port.Happened()[changes:]; len(got) != 1 {
					r.T.Errorf("the close caused the changes %q, want both lines to go off together", got)
				}
			})
		}

		atRig(t, name+", a program under run is killed", rule, func(r rig) {
			r.key("run").Control(session.Control{Kind: session.KindModem, AtClose: true})
			r.want("while the session continues", 0)
		})

		atRig(t, name+", run itself is killed", rule, func(r rig) {
			r.key("run").Die()
			r.want("after the agent has closed the session", 0)
		})

		atRig(t, name+", the hold time expires", rule, func(r rig) {
			r.key("run")
			r.Cut()
			time.Sleep(5 * time.Second)
			r.want("in a short outage", line.ModemOutputs)
			time.Sleep(time.Minute)
			r.want("after a long outage", 0)
		})

		atRig(t, name+", the program waits for a response in an outage", rule, func(r rig) {
			p := r.open("run")
			p.Control(session.Control{Kind: session.KindLingers, Bits: session.LingerForResponse})
			setFor(p, line.ModemOutputs, 0, 2*time.Second)
			setFor(p, line.RTS, line.RTS, time.Second)
			r.Cut()
			time.Sleep(time.Minute)
			r.want("after the hold time", 0)
		})

		atRig(t, name+", the device is withdrawn", rule, func(r rig) {
			r.key("rfc2217")
			r.Update(profile.Policy{Publish: profile.PublishListed})
			time.Sleep(5 * time.Second)
			r.want("at the end", 0)
		})
	}

	atRig(t, "a program opens its port for each transmission", profile.Rule{}, func(r rig) {
		p := r.open("run")
		p.Control(session.Control{Kind: session.KindModem, AtClose: true})
		time.Sleep(5 * time.Second)
		p.Control(session.Control{Kind: session.KindModem, AtOpen: true})
		setFor(p, line.ModemOutputs, line.RTS, time.Second)
		r.want("while it transmits", line.RTS)
		r.Cut()
		time.Sleep(time.Minute)
		r.want("after a long outage", 0)
	})

	atRig(t, "the last program of a shared device leaves", profile.Rule{Busy: profile.BusyShare}, func(r rig) {
		other := r.open("tcp")
		r.key("rfc2217").Close()
		r.want("while another program has the port open", line.ModemOutputs)
		other.Close()
		r.want("after the last close", 0)
	})

	atRig(t, "the last bytes are sent first", profile.Rule{}, func(r rig) {
		p := r.key("rfc2217")
		r.port.Pace()
		p.Write([]byte("73"))
		synctest.Wait()
		p.Close()
		r.want("while the driver has bytes", line.ModemOutputs)
		if n, err := r.port.ToDevice.Read(make([]byte, 2)); n != 2 {
			r.T.Fatalf("the device read %d bytes with the error %v, want 2", n, err)
		}
		time.Sleep(100 * time.Millisecond)
		r.want("after the bytes", 0)
	})

	atRig(t, "the last bytes are stuck", profile.Rule{}, func(r rig) {
		p := r.key("rfc2217")
		r.port.Pace()
		p.Write([]byte("73"))
		synctest.Wait()
		p.Close()
		time.Sleep(10 * time.Second)
		r.want("although the driver has bytes", 0)
	})
}

func TestStopOfTheAgentReleasesATransmitter(t *testing.T) {
	scenes := []struct {
		title       string
		rule        profile.Rule
		keyed, want line.ModemLines
	}{
		{"RTS is keyed", profile.Rule{}, line.RTS, line.DTR},
		{"the rule keeps RTS off", linesOff, line.RTS, 0},
		{"the rule keeps DTR off", linesOff, line.DTR, 0},
		{"hupcl is off", profile.Rule{HUPCL: line.DriveOff}, line.RTS, line.ModemOutputs},
		{"a board had a long reset by DTR", profile.Rule{}, line.DTR, line.ModemOutputs},
		{"a board had a long reset by both lines", profile.Rule{}, line.ModemOutputs, line.ModemOutputs},
	}
	for _, scene := range scenes {
		atRig(t, scene.title, scene.rule, func(r rig) {
			p := r.open("run")
			setFor(p, line.ModemOutputs, line.ModemOutputs&^scene.keyed, 2*time.Second)
			setFor(p, scene.keyed, scene.keyed, time.Second)
			r.RestartOwnerWith(func() publish.Config {
				r.want("after the stop", scene.want)
				return publish.Config{}
			})
		})
	}
}

func TestHarmlessEndsLeaveTheLinesAlone(t *testing.T) {
	ends := func(title string, rule profile.Rule, program func(rig) *bridgetest.Peer) {
		atRig(t, title, rule, func(r rig) {
			p := program(r)
			changes := len(r.port.Happened())
			p.Close()
			time.Sleep(time.Minute)
			if got := r.port.Happened()[changes:]; len(got) > 0 {
				r.T.Errorf("the end of the session caused the changes %q, want none", got)
			}
		})
	}

	ends("a library switches both lines on", profile.Rule{}, func(r rig) *bridgetest.Peer {
		p := r.open("rfc2217")
		setFor(p, line.ModemOutputs, line.ModemOutputs, 3*time.Second)
		return p
	})
	ends("a board was reset by a pulse", profile.Rule{}, func(r rig) *bridgetest.Peer {
		p := r.open("rfc2217")
		time.Sleep(3 * time.Second)
		setFor(p, line.ModemOutputs, 0, 250*time.Millisecond)
		setFor(p, line.ModemOutputs, line.ModemOutputs, 3*time.Second)
		return p
	})
	ends("the transmitter was released", profile.Rule{}, func(r rig) *bridgetest.Peer {
		p := r.key("rfc2217")
		setFor(p, line.RTS, 0, time.Second)
		return p
	})
	ends("a program under run has cleared HUPCL", linesOff, func(r rig) *bridgetest.Peer { return r.key("run") })

	relay := linesOff
	relay.HUPCL = line.DriveOff
	for _, rule := range []profile.Rule{{HUPCL: line.DriveOff}, relay} {
		ends("hupcl is off", rule, func(r rig) *bridgetest.Peer { return r.key("rfc2217") })
	}

	atRig(t, "an ordinary program reopens its port, and meets a long outage", profile.Rule{}, func(r rig) {
		p := r.open("run")
		p.Control(session.Control{Kind: session.KindModem, AtClose: true})
		time.Sleep(5 * time.Second)
		p.Control(session.Control{Kind: session.KindModem, AtOpen: true})
		setFor(p, line.ModemOutputs, line.ModemOutputs, 3*time.Second)
		r.Cut()
		time.Sleep(time.Minute)
		r.want("after the hold time", line.ModemOutputs)
	})

	atRig(t, "a logger has begun with a long reset, and meets an outage", profile.Rule{}, func(r rig) {
		p := r.open("run")
		p.Control(session.Control{Kind: session.KindLingers, Bits: session.LingerForData})
		setFor(p, line.ModemOutputs, line.RTS, 2*time.Second)
		setFor(p, line.DTR, line.DTR, time.Second)
		r.Cut()
		time.Sleep(time.Minute)
		r.want("while its readings are kept", line.ModemOutputs)
	})

	atRig(t, "the next program has taken the device", profile.Rule{}, func(r rig) {
		r.key("rfc2217")
		next := r.DialOwner(session.Open{Device: "rig", Kind: "rfc2217", Take: session.TakeForce})
		time.Sleep(time.Second)
		r.want("after the takeover", line.ModemOutputs)
		next.Close()
		r.want("after the next program", line.ModemOutputs)
	})
}
