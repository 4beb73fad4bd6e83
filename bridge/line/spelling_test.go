package line_test

import (
	"errors"
	"testing"

	"github.com/serialspan/serialspan/bridge/line"
)

// spellings maps user input to its canonical form, or to "" if it is invalid.
var spellings = map[string]string{
	"9600": "9600n81", " 9600 8N1 ": "9600n81", "9600,8,N,1": "9600n81", "115200-8-N-1": "115200n81", "9600 7E1": "9600e71",
	"9600,e,7,2": "9600e72", "9600 7 2 odd": "9600o72", "7M1 300 bps": "300m71", "50 5N1.5": "50n51.5", "115k2": "115200n81",
	"19.2k": "19200n81", "250k": "250000n81", "9600n81,rtscts": "9600n81/rtscts", "9600 XON/XOFF": "9600n81/xonxoff",
	"96008N1": "", "9,600": "", "115.200": "", "9600 8N": "", "9600 N1": "", "8N1": "", "9600 9N1": "", "9600 8N3": "", "0": "",
	"9600 8N1 dtr": "", "9600 8N1 rtscts xonxoff": "", "9600 8N1 -rtscts": "", "9600 8N1 rtscts=false": "",
}

func TestSpellings(t *testing.T) {
	for text, want := range spellings {
		var s line.Settings
		if err := s.UnmarshalText([]byte(text)); s.String() != want || errors.Is(err, line.ErrSettings) != (want == "") {
			t.Errorf("%q: have %q, %v, want %q", text, s, err, want)
		}
	}
}

// FuzzSpellings checks that UnmarshalText returns only valid settings, and agrees with Parse on canonical input.
func FuzzSpellings(f *testing.F) {
	for text := range spellings {
		f.Add(text)
	}
	f.Fuzz(func(t *testing.T, text string) {
		var s line.Settings
		err := s.UnmarshalText([]byte(text))
		if strict, notStrict := line.Parse(text); notStrict == nil && s != strict {
			t.Fatalf("%q: have %v, %v, want %v", text, s, err, strict)
		}
		if err != nil && !errors.Is(err, line.ErrSettings) {
			t.Fatalf("UnmarshalText(%q) = %v, want nil or ErrSettings", text, err)
		}
		if err == nil && text != "" && s.Check() != nil {
			t.Fatalf("UnmarshalText(%q) gave %+v, want valid settings", text, s)
		}
	})
}
