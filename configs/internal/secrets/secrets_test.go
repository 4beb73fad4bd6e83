package secrets_test

import (
	"strings"
	"testing"

	"github.com/serialspan/serialspan/configs/internal/secrets"
)

func TestLearn(t *testing.T) {
	for text, want := range map[string]string{
		"esphome: {key: hunter2, mdns: false}\n":         "esphome: {key: (secret), mdns: false}\n",
		"  kye: 'hunter2 }'\n  mdns: false\n":            "  kye: (secret)\n  mdns: false\n",
		"  key:\n\n    hunter2\n  mdns: false\n":         "  key:\n\n    (secret)\n  mdns: false\n",
		"  key: abc\nhunter2\nlog: {level: info}\n":      "  key: (secret)\n(secret)\nlog: {level: info}\n",
		"# api_key: hunter2\nnode: a\n":                  "# api_key: (secret)\nnode: a\n",
		"join: wss://me:hunter2/#@hub/x":                 "join: wss://me:(secret)@hub/x",
		"SERIALSPAN_ESPHOME_KEY=hunter2":                 "SERIALSPAN_ESPHOME_KEY=(secret)",
		`{"esphome": {"key": "hunter2", "mdns": false}}`: `{"esphome": {"key": (secret), "mdns": false}}`,
	} {
		var set secrets.Set
		if have := set.Learn(text); have != want {
			t.Errorf("%q becomes %q, want %q", text, have, want)
		}
		if have := set.Hide(`"hunter2" is wrong`); have != `"(secret)" is wrong` {
			t.Errorf("after Learn(%q), Hide returned %q; want hunter2 replaced by (secret)", text, have)
		}
	}
}

func TestLearnKeepsTheRest(t *testing.T) {
	const text = "cluster:\n  secret_file: cluster.secret   # the key of the cluster\n  admission: secret\n  secret: cluster.secret\n" +
		"esphome: {key: none, devices: [door-key, ssp1-lab]}\nhttp:\n  token_file: /etc/serialspan/token\n  listen: \"[::1]:9646\"\n"
	var set secrets.Set
	if have := set.Hide(set.Learn(text)); have != text {
		t.Errorf("text without secrets was changed to\n%s", have)
	}
}

// The value of "key" must be redacted, whatever text surrounds it.
func FuzzLearn(f *testing.F) {
	f.Add("esphome:", "  mdns: false")
	f.Add("a: {token \"", "key")
	f.Fuzz(func(t *testing.T, before, after string) {
		const value = "m4rkEdv4lue9"
		var set secrets.Set
		if shown := set.Hide(set.Learn(before + "\n  key: " + value + "\n" + after)); strings.Contains(shown, value) {
			t.Errorf("the secret is visible in %q", shown)
		}
	})
}
