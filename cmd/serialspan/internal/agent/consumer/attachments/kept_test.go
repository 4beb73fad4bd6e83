package attachments

import (
	"encoding/json"
	"slices"
	"testing"
)

// Any attachment list that parses, in either file format, must survive a round trip through JSON.
func FuzzKeptList(f *testing.F) {
	f.Add([]byte(`[{"device": "lock", "tcp": "127.0.0.1:4000", "user": 1000, "groups": [20]}]`))
	f.Add([]byte(`{"version": 1, "attachments": [{"device": "meter", "pty": {"link": "/run/meter", "mode": 432}, "line": "300e71", "user": 0}]}`))
	f.Add([]byte(`{"version": 2}`))
	f.Fuzz(func(t *testing.T, text []byte) {
		var read, again keptList
		if json.Unmarshal(text, &read) != nil {
			return
		}

		written, err := json.Marshal(read)
		if err == nil {
			err = json.Unmarshal(written, &again)
		}
		isSame := func(a, b kept) bool {
			return a.AttachmentSpec == b.AttachmentSpec && a.User == b.User && slices.Equal(a.Groups, b.Groups)
		}
		if err != nil || again.isV1 || !slices.EqualFunc(read.rows, again.rows, isSame) {
			t.Errorf("%s is written as %s, and read as %+v: %v", text, written, again, err)
		}
	})
}
