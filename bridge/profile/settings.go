package profile

import (
	"cmp"
	"slices"
	"strings"
	"time"

	"github.com/serialspan/serialspan/bridge/line"
	"github.com/serialspan/serialspan/mesh/spelling"
)

// Option is a setting that both a rule and "serialspan publish" can make, other than name, kind and line.
type Option struct {
	Key   string   // as in a rule
	Help  string   // for the flag; the word in backquotes names its argument
	Words []string // all valid values, if the value is a keyword
	value optionValue
}

// PublishOptions returns all options, in the order of Rule.Settings.
func PublishOptions() []Option { return slices.Clone(publishOptions) }

func findOption(key string) (_ Option, ok bool) {
	at := slices.IndexFunc(publishOptions, func(option Option) bool { return option.Key == key })
	if at < 0 {
		return Option{}, false
	}
	return publishOptions[at], true
}

// Flag returns the name of the option's flag, without the leading dashes.
func (option Option) Flag() string { return strings.ReplaceAll(option.Key, "_", "-") }

// Field returns a pointer to the option's value in o: a *string, *bool, *time.Duration, *AgeLimit or *Size.
func (option Option) Field(o *Options) any { return option.value.pointer(o) }

// AgeLimit is the value of an option that is a duration, or negative for "off".
type AgeLimit time.Duration

// Size is the value of an option that is a number of bytes.
type Size int

// optionValue is a field of any type.
type optionValue interface {
	pointer(o *Options) any
	fill(o, from *Options)
	apply(o *Options, to *Rule)
	clear(o *Options)
	text(r *Rule) string
	validate(f *findings, key string, o *Options)
}

// field says where an option's value is. The zero value of T means that the option is not set.
type field[T string | bool | time.Duration | AgeLimit | Size] struct {
	inOptions func(*Options) *T
	inRule    func(*Rule) *T
	check     func(f *findings, key string, value T) // for a value that a command has set; may be nil
}

func (v field[T]) pointer(o *Options) any { return v.inOptions(o) }

func (v field[T]) fill(o, from *Options) {
	*v.inOptions(o) = cmp.Or(*v.inOptions(o), *v.inOptions(from))
}

func (v field[T]) apply(o *Options, to *Rule) { *v.inRule(to) = cmp.Or(*v.inOptions(o), *v.inRule(to)) }

func (v field[T]) clear(o *Options) {
	var unset T
	*v.inOptions(o) = unset
}

func (v field[T]) validate(f *findings, key string, o *Options) {
	var unset T
	if value := *v.inOptions(o); value != unset && v.check != nil {
		v.check(f, key, value)
	}
}

// text returns the value as it is written in a rule, or "" if it is not set.
func (v field[T]) text(r *Rule) string {
	switch value := any(*v.inRule(r)).(type) {
	case string:
		return value
	case bool:
		return textIf(value, "true")
	case time.Duration:
		return textIf(value > 0, value.String())
	case AgeLimit:
		return cmp.Or(textIf(value < 0, "off"), textIf(value > 0, time.Duration(value).String()))
	case Size:
		return textIf(value > 0, spelling.SizeText(int(value)))
	}
	return ""
}

func textIf(isSet bool, text string) string {
	if !isSet {
		return ""
	}
	return text
}

// Or returns o, with its unset values filled in from other.
func (o Options) Or(other Options) Options {
	for _, option := range publishOptions {
		option.value.fill(&o, &other)
	}
	return o
}

// over returns the rule with these options.
func (o Options) over(r Rule) Rule {
	for _, option := range publishOptions {
		option.value.apply(&o, &r)
	}
	return r
}

// Without returns o without the setting that has a key of Rule.Settings. ok is false for any other key, and for name.
func (o Choice) Without(key string) (_ Choice, ok bool) {
	switch option, isOption := findOption(key); {
	case isOption:
		option.value.clear(&o.Options)
	case key == "kind":
		o.Kind = ""
	case key == "line":
		o.Line = line.Settings{}
	default:
		return o, false
	}
	return o, true
}

// Setting is a key of a rule and its value, as written in the configuration. An empty Value means that
// the key is not set.
type Setting struct{ Key, Value string }

// Settings returns the keys of the rule that a Choice can set. It always returns all of them, in the
// same order.
func (r Rule) Settings() []Setting {
	all := []Setting{{"name", r.Name}, {"kind", r.Kind}}
	for _, option := range publishOptions {
		all = append(all, Setting{option.Key, option.value.text(&r)})
		if option.Key == "profile" {
			all = append(all, Setting{"line", textIf(!r.Line.IsZero(), r.Line.String())})
		}
	}
	return all
}
