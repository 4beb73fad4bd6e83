package owner

import (
	"bytes"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/serialspan/serialspan/bridge/profile"
)

// published.json keeps the format of version 0.2.0, and options are stored in a separate file. They must be
// matched to the right port even after 0.2.0 has modified published.json.
func TestChoiceFiles(t *testing.T) {
	at := func(port, name string, options profile.Options) profile.Choice {
		return profile.Choice{Match: profile.Match{VID: "1a86", Port: port}, Name: name, Options: options}
	}
	var none profile.Options
	bus := profile.Options{Protocol: profile.ProtocolModbus}
	before := []profile.Choice{at("1-1", "", bus), at("1-2", "", none)}
	unpublished := profile.Choice{Match: before[0].Match, Unpublished: true}

	for name, test := range map[string]struct{ written, want []profile.Choice }{
		"unchanged":                {[]profile.Choice{at("1-1", "", none), before[1]}, before},
		"renamed":                  {[]profile.Choice{at("1-1", "pump", none)}, []profile.Choice{at("1-1", "pump", bus)}},
		"moved":                    {[]profile.Choice{at("1-3", "", none)}, []profile.Choice{at("1-3", "", bus)}},
		"only its twin is left":    {[]profile.Choice{before[1]}, []profile.Choice{before[1]}},
		"replaced by another name": {[]profile.Choice{at("1-3", "gps", none)}, []profile.Choice{at("1-3", "gps", none)}},
		"unpublished":              {[]profile.Choice{unpublished}, []profile.Choice{unpublished}},
	} {
		dir, log := t.TempDir(), slog.New(slog.DiscardHandler)
		files := openChoiceFiles(dir, log)
		if files.put(before[1:]); files.options.Get().Version != 0 {
			t.Errorf("%s was written although no port has options", optionsFile)
		}

		files.put(before)
		if text, err := os.ReadFile(filepath.Join(dir, choicesFile)); err != nil || bytes.Contains(text, []byte("options")) {
			t.Fatalf("read %s: got %s, %v; want no options in it", choicesFile, text, err)
		}

		if err := files.plain.Put(test.written); err != nil {
			t.Fatal(err)
		}
		if have := openChoiceFiles(dir, log).get(); !slices.Equal(have, test.want) {
			t.Errorf("%s: the choices are %+v, want %+v", name, have, test.want)
		}
	}
}
