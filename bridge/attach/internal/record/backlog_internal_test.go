package record

import (
	"errors"
	"reflect"
	"testing"

	"github.com/serialspan/serialspan/bridge/internal/kernel/pty"
	"github.com/serialspan/serialspan/bridge/internal/stream/age"
	"github.com/serialspan/serialspan/bridge/line"
)

func someInputs(count int) []Input {
	inputs := []Input{{Event: &pty.Event{What: pty.Opened, Line: line.Default()}, Written: -1}}
	for len(inputs) < count {
		inputs = append(inputs, Input{Data: []byte("on"), Written: Moment(len(inputs))})
	}
	return inputs
}

// A full backlog survives encoding and decoding, and does not affect the record's other fields.
func TestBacklogRoundTrip(t *testing.T) {
	want := someInputs(age.MaxQueuedReads)
	saved := records()["rest"]
	saved.Left.SetBacklog(want)

	restored, err := parseRecord(encoded(t, saved))
	if err != nil {
		t.Fatal(err)
	}
	got, err := restored.Left.TakeBacklog()
	if err != nil || !reflect.DeepEqual(got, want) {
		t.Errorf("got %d inputs and the error %v, want the %d saved ones", len(got), err, len(want))
	}
	if original := records()["rest"]; !reflect.DeepEqual(restored, original) {
		t.Errorf("the rest of the record is %+v, want %+v", restored.Left, original.Left)
	}
}

// A damaged backlog fails without a panic, and its bytes still count as lost.
func FuzzBacklog(f *testing.F) {
	var seed Final
	seed.SetBacklog(someInputs(3))
	f.Add(seed.Backlog.Inputs)

	f.Fuzz(func(t *testing.T, b []byte) {
		final := Final{Backlog: &Backlog{Inputs: b}, Totals: seed.Totals}
		_, err := final.TakeBacklog()
		if err != nil && (!errors.Is(err, errUnknown) || final.Totals != seed.Totals) {
			t.Errorf("got the error %v and the totals %+v, want errUnknown and %+v", err, final.Totals, seed.Totals)
		}
	})
}
