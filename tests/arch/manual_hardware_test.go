package arch

import (
	"os"
	"path/filepath"
	"regexp"
	"testing"

	"github.com/serialspan/serialspan/tests/internal/manual"
)

// Example rules must not match paths such as /dev/ttyUSB0. Users copy the examples, and that path may belong to a
// different stick after a reboot.
func TestArchManualMatchesHardware(t *testing.T) {
	texts := map[string]string{}
	for _, page := range manual.Pages(t) {
		texts[page.Path] = page.Prose
		for _, b := range page.Blocks {
			texts[b.Where] = b.Text
		}
	}

	examples, _ := filepath.Glob("../../configs/examples/*.yaml")
	for _, file := range append(examples, "../../configs/starter.go") {
		text, err := os.ReadFile(file)
		if err != nil {
			t.Fatal(err)
		}
		texts[file] = string(text)
	}

	byNumber := regexp.MustCompile(`path\W{1,5}/dev/tty(USB|ACM)\d`)
	for where, text := range texts {
		if found := byNumber.FindString(text); found != "" {
			t.Errorf("%s: a rule has %q; match serial, or vid, pid and port", where, found)
		}
	}
}
