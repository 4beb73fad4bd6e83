package surface

import "testing"

func TestSubjectOf(t *testing.T) {
	for message, want := range map[string]string{
		"New: removed": "New",
		`HangupNever: value changed from "a.b" to "c"`:     "HangupNever",
		"Config.Socket: changed from string to int":        "Config.Socket",
		"(*Client).Dial: removed":                          "Client.Dial",
		"(*List[T]).Len: removed":                          "List.Len",
		"(*inner).Close, method set of *Port: removed":     "Port.Close",
		"example.org/a.T.Len, method set of Port: removed": "Port.Len",
	} {
		if got := subjectOf(message); got != want {
			t.Errorf("subjectOf(%q) = %q, want %q", message, got, want)
		}
	}
}
