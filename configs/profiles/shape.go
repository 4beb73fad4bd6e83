package profiles

import (
	"errors"
	"reflect"
	"strconv"

	"go.yaml.in/yaml/v3"

	"github.com/serialspan/serialspan/configs/internal/yamlfile"
	"github.com/serialspan/serialspan/mesh/spelling"
)

const (
	// maxKeys limits the keys of a mapping, since the YAML library compares each key with all others.
	maxKeys = 1000
	// maxProblems is the number of mistakes after which the reader stops checking a file.
	maxProblems = 100
)

// decode reads one YAML document strictly.
func decode(source string, data []byte) (file, error) {
	f := file{source: source}
	if len(data) > maxFile {
		return f, &Problem{Source: source, Text: "longer than " + strconv.Itoa(maxFile) + " bytes"}
	}
	r := reader{source: source}
	root, err := yamlfile.Parse(data)
	if root != nil {
		root = r.shape(root, reflect.TypeFor[file]())
	}
	if root != nil && r.problems == nil {
		err = root.Decode(&f)
	}
	r.reportError(err)
	return f, errors.Join(r.problems...)
}

// reportError adds the problems in an error from yamlfile or from the YAML library.
func (r *reader) reportError(err error) {
	if one, ok := errors.AsType[*yamlfile.Error](err); ok {
		r.advise(one.Line, one.Cause, one.Next)
	} else if several, ok := errors.AsType[*yaml.TypeError](err); ok {
		for _, message := range several.Errors {
			line := 0
			if m := yamlLine.FindStringSubmatch(oneLine(message)); m != nil {
				line, _ = strconv.Atoi(m[1])
				message = m[2]
			}
			r.report(line, oneLine(message))
		}
	} else if err != nil {
		r.report(0, oneLine(err.Error()))
	}
}

// shape returns a copy of n that the YAML library can decode into type t. It wraps a single item in a
// list, parses a string that contains a mapping, and normalizes booleans. It reports unknown keys.
func (r *reader) shape(n *yaml.Node, t reflect.Type) *yaml.Node {
	if n.Kind == yaml.AliasNode {
		n = n.Alias
	}
	if yamlfile.IsNull(n) || t == reflect.TypeFor[text]() || len(r.problems) >= maxProblems {
		return n
	}

	switch t.Kind() {
	case reflect.Bool:
		on, ok := spelling.Bool(n.Value)
		if !ok {
			r.report(n.Line, strconv.Quote(n.Value)+" is neither true nor false")
		}
		return &yaml.Node{Kind: yaml.ScalarNode, Tag: "!!bool", Value: strconv.FormatBool(on), Line: n.Line}
	case reflect.Slice:
		items := n.Content
		if n.Kind != yaml.SequenceNode {
			items = []*yaml.Node{n}
		}
		list := &yaml.Node{Kind: yaml.SequenceNode, Line: n.Line}
		for _, item := range items {
			list.Content = append(list.Content, r.shape(item, t.Elem()))
		}
		return list
	}
	return r.shapeMapping(n, t)
}

// shapeMapping implements shape for struct and map types.
func (r *reader) shapeMapping(written *yaml.Node, t reflect.Type) *yaml.Node {
	n, err := yamlfile.Mapping(written)
	switch {
	case err != nil:
		r.reportError(err)
		return written
	case n.Kind != yaml.MappingNode:
		r.report(n.Line, "expected a mapping")
		return n
	case len(n.Content) > 2*maxKeys:
		r.advise(n.Line, "more than "+strconv.Itoa(maxKeys)+" keys", "split them over several files")
		return n
	}

	mapping := &yaml.Node{Kind: yaml.MappingNode, Line: n.Line}
	for i := 0; i+1 < len(n.Content); i += 2 {
		key, value := n.Content[i], n.Content[i+1]
		inner := typeAt(t, key)
		if inner == nil {
			next := ""
			if t == reflect.TypeFor[entry]() {
				next = yamlfile.LineAdvice(key.Value, value.Value)
			}
			r.advise(key.Line, "unknown key "+strconv.Quote(key.Value), next)
			continue
		}
		mapping.Content = append(mapping.Content, key, r.shape(value, inner))
	}
	return mapping
}

// typeAt returns the type of the value at a key of t, nil if t has no such key.
func typeAt(t reflect.Type, key *yaml.Node) reflect.Type {
	switch {
	case key.Tag == "!!merge":
		return reflect.SliceOf(t)
	case t.Kind() == reflect.Map:
		return t.Elem()
	}
	for field := range t.Fields() {
		if field.IsExported() && field.Tag.Get("yaml") == key.Value {
			return field.Type
		}
	}
	return nil
}
