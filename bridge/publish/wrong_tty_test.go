package publish_test

import (
	"errors"
	"path"
	"strings"
	"testing"

	"github.com/serialspan/serialspan/bridge/capture"
	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/bridge/internal/bridgetest"
	"github.com/serialspan/serialspan/bridge/line"
	"github.com/serialspan/serialspan/bridge/profile"
	"github.com/serialspan/serialspan/bridge/session"
)

const zigbeeStick = "SOE4711"

// putZigbeeStick plugs a known stick into the first socket, and a plain adapter into the second. It returns the stick's name.
func (s *site) putZigbeeStick() string {
	s.put(0, zigbeeStick)
	s.put(1, newAdapter)
	return s.portAt(0).Device
}

func (s *site) startProgram(open session.Open) *bridgetest.Peer {
	s.T.Helper()
	p := s.DialOwner(open)
	s.settle()
	return p
}

func (s *site) wantNameAt(socket int, want string) {
	s.T.Helper()
	if got := s.portAt(socket).Device; got != want {
		s.T.Errorf("%s is published as %q, want %q", ttyAt(socket), got, want)
	}
}

func TestTTYDoesNotRenameAUsedDevice(t *testing.T) {
	scenes := map[string]func(s *site, name string){
		"a program":           func(s *site, name string) { s.startProgram(session.Open{Device: name}) },
		"a read-only program": func(s *site, name string) { s.startProgram(session.Open{Device: name, ReadOnly: true}) },
		"a program before a restart": func(s *site, name string) {
			s.startProgram(session.Open{Device: name})
			s.restart()
		},
	}
	for title, use := range scenes {
		atSite(t, title, nil, func(s *site) {
			name := s.putZigbeeStick()
			use(s, name)
			before := s.portAt(0).Settings

			for _, tty := range []string{ttyAt(0), path.Base(ttyAt(0))} {
				_, err := s.Publisher.Publish(s.Ctx, tty, profile.Choice{Name: "meter", Line: line.Default()})
				refusal, ok := errors.AsType[*client.Error](err)
				if !ok || refusal.Code != client.Exists {
					s.T.Fatalf("publish %s returned %v, want a refusal", tty, err)
				}
				for _, want := range []string{"is the device " + name, "(ttyNONE1)", "serialspan publish " + name + " --name meter"} {
					if !strings.Contains(err.Error(), want) {
						s.T.Errorf("the error %q lacks %q", err, want)
					}
				}
			}
			s.settle()
			if got := s.portAt(0).Settings; got != before {
				s.T.Errorf("the refused command changed the settings to %+v, want %+v", got, before)
			}

			s.publish(name, "meter", profile.Choice{}) // the advice
			s.wantNameAt(0, "meter")
		})
	}
}

func TestHarmlessCommandsMayNameATTY(t *testing.T) {
	atSite(t, "a wrong name is corrected before any use", nil, func(s *site) {
		s.putZigbeeStick()
		s.publish(ttyAt(0), "atic", profile.Choice{})
		s.publish(ttyAt(0), "attic", profile.Choice{})
		s.wantNameAt(0, "attic")
	})

	atSite(t, "a script repeats its command, and adds an option", nil, func(s *site) {
		s.putZigbeeStick()
		s.publish(ttyAt(0), "attic", profile.Choice{})
		s.startProgram(session.Open{Device: "attic"})
		s.publish(ttyAt(0), "attic", profile.Choice{})
		s.publish(ttyAt(0), "", profile.Choice{Line: line.Default()})
		s.wantNameAt(0, "attic")
	})

	atSite(t, "somebody has only monitored the device", nil, func(s *site) {
		s.startProgram(session.Open{Device: s.putZigbeeStick(), ReadOnly: true, Kind: capture.SessionKind})
		s.publish(ttyAt(0), "attic", profile.Choice{})
		s.wantNameAt(0, "attic")
	})

	atSite(t, "the device was unpublished", nil, func(s *site) {
		name := s.putZigbeeStick()
		s.startProgram(session.Open{Device: name})
		s.unpublish(name)
		s.publish(ttyAt(0), "attic", profile.Choice{})
		s.wantNameAt(0, "attic")
	})

	atSite(t, "a new adapter replaces a used one", nil, func(s *site) {
		name := s.putZigbeeStick()
		s.startProgram(session.Open{Device: name})
		s.put(0, "")
		s.publish(ttyAt(1), name, profile.Choice{})
		s.wantNameAt(1, name)
	})
}
