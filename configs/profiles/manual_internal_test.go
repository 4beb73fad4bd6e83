package profiles

import (
	"os"
	"reflect"
	"strings"
	"testing"
)

// The reference page must mention every key of a profile file.
func TestManualHasAllKeys(t *testing.T) {
	page, err := os.ReadFile("../../docs/reference/profiles.md")
	if err != nil {
		t.Fatal(err)
	}
	for _, mapping := range []any{entry{}, matchEntry{}, recipeEntry{}, stepEntry{}} {
		for field := range reflect.TypeOf(mapping).Fields() {
			if key := field.Tag.Get("yaml"); !strings.Contains(string(page), "`"+key+"`") {
				t.Errorf("the page lacks the key %s", key)
			}
		}
	}
}

// Built-in profiles must have a title and a source, and built-in recipes a source. Both are optional in a user's
// own files.
func TestBuiltInHaveSources(t *testing.T) {
	all, _, err := embedded()
	if err != nil {
		t.Fatal(err)
	}
	for _, f := range all {
		for _, p := range f.Profiles {
			if !p.Disabled && (len(p.Sources) == 0 || p.Title.value == "") {
				t.Errorf("%s: profile %s needs a title and a source", f.source, p.Name.value)
			}
		}
		for name, r := range f.Recipes {
			if len(r.Sources) == 0 {
				t.Errorf("%s: recipe %s needs a source", f.source, name)
			}
		}
	}
}
