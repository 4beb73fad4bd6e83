package spelling_test

import (
	"testing"

	"github.com/serialspan/serialspan/mesh/spelling"
)

func TestCOMPort(t *testing.T) {
	for text, want := range map[string]string{"COM5": "COM5", "com15": "COM15", "COM5:": "COM5", `\\.\COM15`: "COM15", "//./com5": "COM5", "CNCA0": "CNCA0"} {
		if name, ok := spelling.COMPort(text); name != want || !ok {
			t.Errorf("COMPort(%q) = %q, %v; want %q, true", text, name, ok, want)
		}
	}
	for _, text := range []string{"", "5", "COM", "/dev/ttyS1", `C:\COM5`, `\\host\COM5`, `\\.\pipe\x1`, "tcp://host:23", "garage-1"} {
		if name, ok := spelling.COMPort(text); name != text || ok {
			t.Errorf("COMPort(%q) = %q, %v; want the input and false", text, name, ok)
		}
	}
}
