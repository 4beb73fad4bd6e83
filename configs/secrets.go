package configs

import (
	"errors"
	"os"
	"regexp"
	"strings"

	"go.yaml.in/yaml/v3"

	"github.com/serialspan/serialspan/configs/internal/secrets"
	"github.com/serialspan/serialspan/configs/internal/yamlfile"
)

// HideSecrets returns the text of a configuration with its secrets hidden. Secrets are the values of keys
// such as esphome.key, even if the key has a typo or the text is not valid YAML. hide removes the same
// secrets, and those in the environment, from any other text.
func HideSecrets(text string) (shown string, hide func(string) string) {
	set := environmentSecrets()
	return set.Hide(set.Learn(text)), set.Hide
}

// environmentSecrets returns the secrets in the SERIALSPAN_* and *_PROXY environment variables.
func environmentSecrets() *secrets.Set {
	set := new(secrets.Set)
	for _, variable := range os.Environ() {
		if name, _, _ := strings.Cut(strings.ToUpper(variable), "="); strings.HasPrefix(name, "SERIALSPAN_") || strings.HasSuffix(name, "_PROXY") {
			set.Learn(variable)
		}
	}
	return set
}

// withoutSecrets hides secrets in an error that merge returns. It finds the secrets in the file's data,
// the environment and the settings.
func withoutSecrets(err error, data []byte, settings []Setting) error {
	set := environmentSecrets()
	set.Learn(string(yamlfile.Clean(data)))
	for _, s := range settings {
		set.Learn(s.Key + "=" + s.Value)
	}

	all := []error{err}
	if joined, ok := err.(interface{ Unwrap() []error }); ok {
		all = joined.Unwrap()
	}
	for _, one := range all {
		problem, ok := one.(*Problem)
		if !ok {
			return errors.New(set.Hide(err.Error()))
		}
		problem.Key = set.Hide(problem.Key)
		problem.Text = set.Hide(problem.Text)
		problem.Cause = set.Hide(problem.Cause)
		problem.Next = set.Hide(problem.Next)
	}
	return err
}

// Version 0.2.0 accepts a misplaced secret as the value of these keys, so such a value must not stop the
// agent. The value of keptKeys is kept, because it may have an effect: it selects a stick, or names a file
// that the agent creates. The value of replacedKeys has no effect, and is replaced.
var (
	keptKeys     = regexp.MustCompile(`^(node\.labels\..*|node\.state_dir|control\.socket|.*\.match\.serial|attachments\[\d+]\.(pty|usb|unix)\.link)$`)
	replacedKeys = regexp.MustCompile(`^((cluster\.join|control\.link_dirs|http\.hosts)\[\d+]|devices\.profiles_dir|http\.token_file|` +
		`.*\.match\.(product|manufacturer|driver|path)|.*\.(device|owner|group))$`)
)

// misplacedSecret replaces a secret in one of replacedKeys, so that the secret appears in no output. If it
// is used as a host name, it never resolves (RFC 2606).
const misplacedSecret = "secret.invalid"

// withoutMisplacedSecret returns the text of n, and checks whether that text is a secret under the wrong
// key. For keptKeys and replacedKeys, such a secret only adds a note. For other keys it adds a problem,
// and ok is false.
func (w *walker) withoutMisplacedSecret(n *yaml.Node, key string) (text string, ok bool) {
	var cause, advice string
	switch {
	case secrets.IsIdentity(n.Value):
		cause = "this is a host's private identity, which does not belong in the configuration"
		advice = "save it in the file that node.identity_file names, and use its NodeID in lists of members"
	case secrets.IsCode(n.Value):
		cause = "this is a cluster secret or an invitation, which does not belong in the configuration"
		advice = `pass it to "serialspan join", or save a secret in the file that cluster.secret_file names`
	case secrets.IsKey(n.Value) && key != "esphome.key" && !strings.HasPrefix(key, "node.labels."):
		cause = "this looks like an ESPHome key"
		advice = "move it to esphome.key"
		if strings.HasSuffix(key, ".key_file") {
			advice = "save it in a file, and put that file's name here"
		}
	default:
		return n.Value, true
	}

	switch {
	case keptKeys.MatchString(key):
		text = n.Value
	case replacedKeys.MatchString(key):
		text = strings.ReplaceAll(new(secrets.Set).Hide(n.Value), secrets.Hidden, misplacedSecret)
	default:
		w.add(w.place(n), key, "%s", cause).advise("%s", advice)
		return "", false
	}

	if at := w.place(n); len(w.notes) < maxProblems {
		w.notes = append(w.notes, *at.problem(key, cause).advise("%s", advice))
	}
	return text, true
}
