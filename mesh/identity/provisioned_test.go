package identity_test

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/serialspan/serialspan/mesh/identity"
)

// The text form was computed from its description in the package comment, with Python's hashlib and base64.
const provisionedText = "ssk1aebagaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaahylyi2uq2re"

func provisioned() *identity.Identity { return identity.FromSeed([32]byte{1, 2, 3}) }

func TestParseAcceptsBothForms(t *testing.T) {
	id := provisioned()
	if got := id.Text(); got != provisionedText {
		t.Errorf("Text returned %q, want %q", got, provisionedText)
	}

	file := string(id.File("another machine"))
	for name, text := range map[string]string{
		"text":             provisionedText,
		"with a comment":   "# NodeID " + id.ID().String() + "\r\n" + provisionedText + "\r\n",
		"quoted":           `"` + strings.ToUpper(provisionedText) + `"`,
		"wrapped":          provisionedText[:30] + "\n  " + provisionedText[30:],
		"key file":         file,
		"only a seed line": strings.Split(file, "\n")[1],
	} {
		if got, err := identity.Parse(text); err != nil || got.ID() != id.ID() {
			t.Errorf("%s: got %v, %v; want %v", name, got, err, id)
		}
	}
}

func TestParseRefusesWithoutQuoting(t *testing.T) {
	seed := strings.Split(string(provisioned().File("")), "\n")[1]
	for text, want := range map[string]string{
		"# " + provisionedText:        "only a comment",
		provisionedText[:67]:          "want 64 characters",
		provisionedText + "a":         "want 64 characters",
		provisionedText[:67] + "1":    "only the letters",
		"ssk1b" + provisionedText[5:]: "checksum",
		"ssk2" + provisionedText[4:]:  "newer version",
		provisionedText[4:]:           `must begin with "ssk1"`,
		seed[:len(seed)-1]:            "64 hexadecimal digits",
		seed + "\n" + provisionedText: "neither",
		provisioned().ID().String():   "NodeID",
		identity.SecretOf(identity.ClusterID{9}, 1, [32]byte{9}).Text(): "cluster secret",
	} {
		_, err := identity.Parse(text)
		if !errors.Is(err, identity.ErrIdentity) || !strings.Contains(err.Error(), want) || strings.Contains(err.Error(), text[8:20]) {
			t.Errorf("%q: got %v, want ErrIdentity with %q, and no part of the text", text, err, want)
		}
	}
}

func FuzzParseIdentity(f *testing.F) {
	f.Add(provisionedText)
	f.Add(string(provisioned().File("machine")))
	f.Fuzz(func(t *testing.T, text string) {
		id, err := identity.Parse(text)
		if err != nil {
			return
		}
		if again, err := identity.Parse(id.Text()); err != nil || again.ID() != id.ID() {
			t.Errorf("the text form of %v parses as %v, %v", id, again, err)
		}
	})
}

// LoadOr asks for an identity only if it needs one, and keeps the stored one if that fails.
func TestLoadOr(t *testing.T) {
	dir, errNone := t.TempDir(), errors.New("none")
	fail := func() (*identity.Identity, error) { return nil, errNone }
	if _, _, err := identity.LoadOr(dir, "first", fail); !errors.Is(err, errNone) {
		t.Errorf("empty directory: got %v, want the error of next", err)
	}

	id, origin, err := identity.LoadOr(dir, "first", func() (*identity.Identity, error) { return provisioned(), nil })
	if err != nil || origin != identity.Created || id.ID() != provisioned().ID() {
		t.Fatalf("got %v, origin %v, %v; want the provisioned identity", id, origin, err)
	}
	if id, origin, err = identity.LoadOr(dir, "first", fail); err != nil || origin != identity.Kept || id.ID() != provisioned().ID() {
		t.Errorf("second start: got %v, origin %v, %v; want the stored identity", id, origin, err)
	}

	_, _, err = identity.LoadOr(dir, "second", fail)
	if _, statErr := os.Stat(filepath.Join(dir, "identity")); !errors.Is(err, errNone) || statErr != nil {
		t.Errorf("different machine: got %v, and %v for the file; want the error of next, and the file in place", err, statErr)
	}
}
