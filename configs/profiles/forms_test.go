package profiles_test

import (
	"reflect"
	"strings"
	"testing"

	"github.com/serialspan/serialspan/configs/profiles"
)

func TestForms(t *testing.T) {
	const clean = "profiles:\n  - name: a\n    title: A\n    kind: meter\n    sources: [me]\n    match: [{vid: \"0658\"}]\n" +
		"    line: 9600e71\n    dtr: \"off\"\n    hold: 90s\n    busy: wait\n    always_answers: true\n"
	want, err := profiles.Parse("f.yaml", []byte(clean))
	if err != nil || len(want) != 1 {
		t.Fatalf("Parse = %+v, %v; want 1 profile", want, err)
	}

	for _, change := range [][2]string{
		{`[{vid: "0658"}]`, "{vid: 0x658}"}, {`[{vid: "0658"}]`, `"{vid: 0658}"`}, {`[{vid: "0658"}]`, "[{<<: {vid: 0658}}]"},
		{"[me]", "me"}, {"  - name", "    name"}, {"meter", "Meter"}, {"9600e71", "9600 7E1"}, {`"off"`, "False"}, {"90s", "1.5 min"},
		{"wait", "WAIT"}, {"true", `"yEs"`}, {"\n", "\r\n"}, {"profiles", "\ufeffprofiles"}, {"    busy", "    max_stale: off\n    busy"},
	} {
		if have, err := profiles.Parse("f.yaml", []byte(strings.ReplaceAll(clean, change[0], change[1]))); err != nil || !reflect.DeepEqual(have, want) {
			t.Errorf("Parse with %q = %+v, %v; want %+v", change[1], have, err, want)
		}
	}

	bomb := "profiles: [&p {sources: [" + strings.Repeat("a,", 1000) + "]}" + strings.Repeat(",*p", 1000) + "]"
	if _, err := profiles.Parse("f.yaml", []byte(bomb)); err == nil || !strings.Contains(err.Error(), "alias as a copy") {
		t.Errorf("alias bomb: got %.200v, want the size limit error", err)
	}
}
