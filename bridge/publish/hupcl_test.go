package publish_test

import (
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/serialspan/serialspan/bridge/internal/bridgetest"
	"github.com/serialspan/serialspan/bridge/line"
	"github.com/serialspan/serialspan/bridge/profile"
	"github.com/serialspan/serialspan/bridge/publish"
	"github.com/serialspan/serialspan/bridge/session"
	"github.com/serialspan/serialspan/configs/profiles"
)

// closeOfProgram is what a consumer sends at a program's last close.
var closeOfProgram = session.Control{Kind: session.KindModem, Mask: uint64(line.ModemOutputs), AtClose: true}

// newMegaFixture publishes an Arduino Mega as "lab", with the built-in profiles.
func newMegaFixture(t *testing.T, rule profile.Rule) (*bridgetest.Fixture, *bridgetest.Port) {
	known, err := profiles.Embedded()
	if err != nil {
		t.Fatal(err)
	}
	mega := bridgetest.USB(bridgetest.Pinned.Path, "2341", "0042", "S1", "2-1")
	rule.Match, rule.Name = profile.Match{Path: mega.Path}, "lab"
	f := bridgetest.NewFixture(t, publish.Config{Policy: profile.Policy{Rules: []profile.Rule{rule}, Profiles: known}}, mega)
	return f, f.Port(mega.Path)
}

func openPTY(f *bridgetest.Fixture) *bridgetest.Peer {
	return f.DialOwner(session.Open{Device: "lab", Kind: "pty", HUPCL: true})
}

// On a shared device, DTR and RTS drop only when the last program closes, and the next open raises them.
func TestSharedHUPCL(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f, port := newMegaFixture(t, profile.Rule{Busy: profile.BusyShare})
		defer f.Close()
		if can := f.Device("lab").Capabilities; !slices.Contains(can, session.CapabilityHUPCL) {
			t.Errorf("capabilities = %q, want %s among them", can, session.CapabilityHUPCL)
		}

		first, second := openPTY(f), openPTY(f)
		for _, step := range []struct {
			do   func()
			want []string
		}{
			{func() { first.Control(closeOfProgram) }, nil},
			{func() { second.Control(closeOfProgram) }, []string{"0s none"}},
			{func() { openPTY(f) }, []string{"0s none", "0s dtr+rts"}}, // while the other two sessions still exist
		} {
			step.do()
			synctest.Wait()
			if have := port.Happened(); !slices.Equal(have, step.want) {
				t.Fatalf("the outputs were set to %q, want %q", have, step.want)
			}
		}
	})
}

// When a board's rule changes to Modbus, DTR and RTS are raised again, and hupcl is turned off.
func TestNoHUPCLOnAModbusBus(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f, port := newMegaFixture(t, profile.Rule{})
		defer f.Close()
		openPTY(f).Control(closeOfProgram)
		synctest.Wait()
		f.Update(profile.Policy{Rules: []profile.Rule{{
			Match: profile.Match{Path: bridgetest.Pinned.Path}, Name: "lab", Kind: "board", Protocol: profile.ProtocolModbus,
			Line: port.Line(), // different settings would reopen the port
		}}})
		synctest.Wait()
		c := openPTY(f)
		if have := port.Happened(); !slices.Equal(have, []string{"0s none", "0s dtr+rts"}) || slices.Contains(c.Accept.Capabilities, session.CapabilityHUPCL) {
			t.Errorf("outputs = %q and capabilities = %q, want one drop, one raise and no hupcl", have, c.Accept.Capabilities)
		}
	})
}

// With the printer profile, an Arduino Mega is not reset on close, and gets a long hold time without max_stale.
// Only a rule can select that profile.
func TestPrinter(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f, port := newMegaFixture(t, profile.Rule{Profile: "printer"})
		defer f.Close()
		d := f.Device("lab")
		if d.Kind != "printer" || slices.Contains(d.Capabilities, session.CapabilityHUPCL) {
			t.Errorf("device = %+v, want kind printer without hupcl", d)
		}

		for range 2 {
			c := openPTY(f)
			if hold := time.Duration(c.Accept.HoldMillis) * time.Millisecond; hold != 10*time.Minute || c.Accept.StaleMillis != 0 {
				t.Errorf("ACCEPT is %+v; want a hold of 10 minutes, and no limit of age", c.Accept)
			}
			c.Control(closeOfProgram) // the program has set HUPCL itself
			synctest.Wait()
			c.Close()
			synctest.Wait()
		}

		if moved := port.Happened(); len(moved) > 0 || port.Spec().DTR != line.DriveOn || f.Opens != 1 {
			t.Errorf("got %d opens with %+v and the output changes %q, want one open with DTR on and no changes", f.Opens, port.Spec(), moved)
		}
	})

	known, err := profiles.Embedded()
	if p, ok := profile.OfKind(known, "printer"); err != nil || !ok || len(p.Matches) > 0 {
		t.Errorf("the profile is %+v, %v; want one that matches no device", p, err)
	}
}
