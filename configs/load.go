package configs

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"strings"

	"github.com/go-viper/mapstructure/v2"
	"github.com/spf13/viper"
	"go.yaml.in/yaml/v3"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/configs/internal/yamlfile"
	"github.com/serialspan/serialspan/mesh/problem"
	"github.com/serialspan/serialspan/mesh/spelling"
	"github.com/serialspan/serialspan/mesh/system"
)

const (
	// FileName is what a configuration file is called.
	FileName = "serialspan.yaml"
	// SecretFileName is what the cluster secret beside it is called.
	SecretFileName = "cluster.secret"
	// FileVariable names the file in the environment.
	FileVariable = "SERIALSPAN_CONFIG"
	// SecretFileVariable is cluster.secret_file in the environment.
	SecretFileVariable = "SERIALSPAN_CLUSTER_SECRET_FILE"
	// SecretVariable holds the text of the cluster secret.
	SecretVariable = "SERIALSPAN_SECRET"
)

// ErrNoConfig is wrapped by the error of Find and Load where there is no
// configuration file.
var ErrNoConfig = errors.New("no configuration")

// Find returns the configuration file to use: path if it is not empty, else
// what $SERIALSPAN_CONFIG names, else the first that exists of
// ./serialspan.yaml, DefaultDir()/serialspan.yaml and
// /etc/serialspan/serialspan.yaml, else the first serialspan.yml in these folders. A file of
// another user in the current directory is refused, since
// everybody who can write there could have made it.
func Find(path string) (string, error) {
	path = cmp.Or(path, os.Getenv(FileVariable))
	if path != "" {
		return OrYML(path), nil
	}
	candidates := []string{FileName, filepath.Join(DefaultDir(), FileName)}
	if DefaultDir() != system.ConfigDir() {
		candidates = append(candidates, filepath.Join(system.ConfigDir(), FileName))
	}
	all := slices.Clone(candidates)
	for _, candidate := range candidates {
		all = append(all, asYML(candidate))
	}
	for _, candidate := range all {
		_, err := os.Stat(candidate)
		isHere := filepath.Dir(candidate) == "."
		if errors.Is(err, fs.ErrNotExist) || (errors.Is(err, fs.ErrPermission) && !isHere) {
			continue
		}
		if err != nil {
			return "", fmt.Errorf("find configuration: %w", err)
		}
		if isHere && !isOwn(candidate) {
			return "", fmt.Errorf("find configuration: ./%s belongs to another user; if you trust it, pass it with --config", candidate)
		}
		return candidate, nil
	}
	return "", fmt.Errorf("find configuration: %w at %s; create one with \"serialspan init\" or \"serialspan join\", or specify one with --config",
		ErrNoConfig, strings.Join(candidates, ", "))
}

// OrYML returns the path with the ending .yml if it ends in .yaml and only that other file exists.
// Otherwise it returns path.
func OrYML(path string) string {
	if _, err := os.Lstat(path); errors.Is(err, fs.ErrNotExist) && strings.HasSuffix(path, ".yaml") {
		if _, err := os.Stat(asYML(path)); err == nil {
			return asYML(path)
		}
	}
	return path
}

func asYML(path string) string { return strings.TrimSuffix(path, ".yaml") + ".yml" }

// Setting is a value that is stronger than file and environment, from a flag.
type Setting struct {
	Source string // "flag --socket", for problems
	Key    string // "control.socket"
	Value  string // as in the environment
}

// Load reads the configuration from the file that Find names, from the
// environment, and from settings. It needs no file if the environment has
// SecretFileVariable or SecretVariable. The error holds every Problem.
func Load(path string, settings ...Setting) (Config, error) {
	file, err := Find(path)
	if errors.Is(err, ErrNoConfig) && os.Getenv(SecretFileVariable) != "" {
		return merge(nil, "", settings)
	}
	if errors.Is(err, ErrNoConfig) && os.Getenv(SecretVariable) != "" {
		config, err := merge(nil, "", settings)
		hasSecretFile := slices.ContainsFunc(settings, func(s Setting) bool { return s.Key == "cluster.secret_file" })
		if err == nil && !hasSecretFile {
			config.Cluster.SecretFile = filepath.Join(config.Node.StateDir, SecretFileName)
		}
		return config, err
	}
	if _, isSet := os.LookupEnv(SecretVariable); isSet && errors.Is(err, ErrNoConfig) {
		return Config{}, fmt.Errorf("find configuration: $%s is set but empty, and there is %w file; "+
			"set the variable to the output of \"serialspan secret show\" on a member", SecretVariable, ErrNoConfig)
	}
	if err != nil {
		return Config{}, err
	}
	file, err = filepath.Abs(file)
	if err != nil {
		return Config{}, fmt.Errorf("read configuration: %w", err)
	}
	data, err := readTrusted(file)
	if errors.Is(err, fs.ErrNotExist) {
		return Config{}, fmt.Errorf("read configuration %q: %w; create one with \"serialspan init\" or \"serialspan join\"", file, ErrNoConfig)
	}
	if err != nil {
		return Config{}, fmt.Errorf("read configuration: %w", err)
	}
	return merge(data, file, settings)
}

// SocketIn returns control.socket as written in the file that Find names or in
// the environment, "" if neither has it. It ignores mistakes elsewhere in the
// file, so that commands can still ask the agent, which then reports them.
func SocketIn(path string) string {
	file, err := Find(path)
	if socket := strings.TrimRight(os.Getenv(client.SocketVariable), "\r\n"); socket != "" {
		if err != nil {
			return resolvePath(DefaultDir(), socket)
		}
		return resolvePath(filepath.Dir(file), socket)
	}
	if err != nil {
		return ""
	}
	data, err := readTrusted(file)
	if err != nil {
		return ""
	}
	root, _ := parse(data, file) // nil after an error
	w := newWalker(newPlaces(), file)
	var socket string
	if control := valueOf(root, "control"); control != nil {
		keys, _ := w.value(control, reflect.TypeFor[Control](), "control", "").(map[string]any)
		socket, _ = keys["socket"].(string)
	}
	return resolvePath(filepath.Dir(file), socket)
}

func readBounded(file string) ([]byte, error) {
	f, err := os.Open(file)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	data, err := io.ReadAll(io.LimitReader(f, maxFile+1))
	if err == nil && len(data) > maxFile {
		err = fmt.Errorf("%s: longer than %d bytes; make it shorter", file, maxFile)
	}
	return data, err
}

// merge combines the defaults, the file, the environment and the settings. Later ones
// override earlier ones. Its error has no secret.
func merge(data []byte, file string, settings []Setting) (_ Config, err error) {
	defer func() {
		if err != nil {
			err = withoutSecrets(err, data, settings)
		}
	}()
	where := newPlaces()
	where.at[""] = place{source: file}
	// Not ".", which is part of labels such as app.kubernetes.io/name. "::" is in no key.
	v := viper.NewWithOptions(viper.KeyDelimiter("::"))
	for _, l := range leaves(Default()) {
		// A default that is a map would be a leaf to viper, and hide the keys below.
		if !l.value.IsZero() && l.field.Type.Kind() != reflect.Map {
			v.SetDefault(viperKey(l.key), l.value.Interface())
		}
	}
	root, err := parse(data, file)
	if err != nil {
		return Config{}, err
	}
	isEmpty := root == nil || (yamlfile.IsNull(root) && root.Value == "") // "---" alone is a null without text
	if !isEmpty {
		w := newWalker(where, file)
		if values, ok := w.value(root, reflect.TypeFor[Config](), "", "").(map[string]any); ok {
			if err := v.MergeConfigMap(values); err != nil {
				return Config{}, fmt.Errorf("read configuration %q: %w", file, err)
			}
		}
	}
	for _, l := range leaves(Config{}) {
		if text := variableText(l); text != "" {
			source := cmp.Or(os.Getenv(l.variable()+"_SOURCE"), "environment "+l.variable()) // the Home Assistant app names its option
			if value := fromText(where, l, source, text); value != nil {
				v.Set(viperKey(l.key), value)
			}
		}
	}
	for _, s := range settings {
		l, ok := leafOf(where, s)
		if !ok {
			continue
		}
		if value := fromText(where, l, s.Source, s.Value); value != nil {
			v.Set(viperKey(l.key), value)
		}
	}
	if where.isFull() {
		return Config{}, where.err()
	}
	var config Config
	if err := v.UnmarshalExact(&config, viper.DecodeHook(mapstructure.TextUnmarshallerHookFunc())); err != nil {
		return Config{}, fmt.Errorf("read configuration %q: %w", file, err)
	}
	config.File = file
	config.At = where.texts()
	config.MisplacedSecrets = where.notes
	config.normalize()
	config.fillDefaults()
	config.check(where)
	if err := where.err(); err != nil {
		return Config{}, err
	}
	return config, nil
}

func viperKey(key string) string { return strings.ReplaceAll(key, ".", "::") }

// leafOf finds the key of a setting. If there is no such key, it adds a problem.
func leafOf(where *places, s Setting) (leaf, bool) {
	var known []string
	for _, l := range leaves(Config{}) {
		if l.key == s.Key {
			return l, true
		}
		known = append(known, l.key)
	}
	where.add(place{source: s.Source}, s.Key, "unknown key").advise("%s", suggestion(s.Key, known))
	return leaf{}, false
}

// variableText returns the text of a leaf's variable. An env file of Docker leaves quotes in it, and
// one from Windows a carriage return. Quotes around a path stay, since a path may have them.
func variableText(l leaf) string {
	text, isSet := os.LookupEnv(l.variable())
	text = strings.TrimRight(text, "\r\n")
	if isSet && l.key == defaultAllowKey && spelling.Unquote(text) == "" {
		return "[]" // a list that a script has left empty must not open every device
	}
	if strings.HasSuffix(l.key, "_dir") || strings.HasSuffix(l.key, "_file") || l.key == "control.socket" {
		return text
	}
	return spelling.Unquote(text)
}

// fromText reads the text of a variable or flag as the value of a leaf.
func fromText(where *places, l leaf, source, text string) any {
	node := &yaml.Node{Kind: yaml.ScalarNode, Tag: "!!str", Value: text}
	kind, trimmed := l.field.Type.Kind(), strings.TrimSpace(text)
	isYAML := strings.IndexAny(trimmed, "[{-") == 0
	_, addressErr := JoinAddress(commaList(text, 0).Content[0].Value)
	isIPv6List := addressErr == nil && strings.Contains(trimmed, "]:")
	hasPairs := strings.Contains(text, "=") && !strings.Contains(text, ":")
	switch {
	case kind == reflect.Slice && (!isYAML || isIPv6List): // [2001:db8::1]:51821
		node = commaList(text, 0)
	case kind == reflect.Map && !isYAML && hasPairs:
		node = &yaml.Node{Kind: yaml.MappingNode}
		for _, pair := range commaList(text, 0).Content {
			key, value, ok := strings.Cut(pair.Value, "=")
			if !ok {
				where.add(place{source: source}, l.key, "%q has no value", key).advise("use KEY=VALUE,KEY=VALUE")
			}
			for _, word := range []string{key, value} {
				node.Content = append(node.Content, &yaml.Node{Kind: yaml.ScalarNode, Tag: "!!str", Value: strings.TrimSpace(word)})
			}
		}
	case kind == reflect.Slice || kind == reflect.Map:
		parsed, err := yamlfile.Parse([]byte(text))
		if err != nil || parsed == nil {
			why := "not valid YAML"
			if wrong, ok := errors.AsType[*yamlfile.Error](err); ok {
				why = wrong.Text
			}
			where.add(place{source: source}, l.key, "%s", why).advise("put it on one line: [ … ] or { … }")
			return nil
		}
		node = parsed
	}
	return newWalker(where, source).value(node, l.field.Type, l.key, l.field.Tag.Get("oneof"))
}

// parse reads at most one YAML document; nil if there is none.
func parse(data []byte, source string) (*yaml.Node, error) {
	root, err := yamlfile.Parse(data)
	if wrong, ok := errors.AsType[*yamlfile.Error](err); ok {
		parts := problem.New(problem.ConfigInvalid, "", wrong.Text)
		return nil, place{source, wrong.Line}.problem("", parts.Cause).advise("%s", parts.Next)
	}
	return root, err
}

// readToEdit returns the text of a file to which the lines of parse refer. restore gives an edited
// text the line ends of the file.
func readToEdit(file string) (text []byte, restore func([]byte) []byte, err error) {
	data, err := readBounded(file)
	return yamlfile.Clean(data), func(edited []byte) []byte {
		if !bytes.Contains(data, []byte("\r\n")) {
			return edited
		}
		return bytes.ReplaceAll(edited, []byte("\n"), []byte("\r\n"))
	}, err
}

// The limits that REFERENCE.md states, besides yamlfile.MaxNodes.
const (
	maxFile        = yamlfile.MaxSize // bytes
	maxItems       = 20_000           // of any list or mapping, so also rules
	maxAttachments = 10_000
)

// Bounds of the error of Load.
const (
	maxProblems    = 100
	maxProblemText = 1000 // bytes
)

// maxItemsAt returns how many items the list at key may have.
func maxItemsAt(key string) int {
	if key == "attachments" {
		return maxAttachments
	}
	return maxItems
}
