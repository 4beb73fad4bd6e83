// Package secrets finds the secrets in the text of a configuration, and hides them in other texts.
//
// A secret is the value of a key whose name says so, also if the name has a typo and whatever the
// value looks like. The text need not be valid YAML. Values with the shape of a cluster secret, an
// invitation or an ESPHome key count under any name.
package secrets

import (
	"regexp"
	"slices"
	"strings"
)

// Hidden stands for a secret.
const Hidden = "(secret)"

const (
	// pieceLength is how many bytes of a secret give it away. A message may quote only a part of a value.
	pieceLength = 8
	// minLength is the length of the shortest value that is looked for in other texts.
	minLength = 5
	// minBareLength is how long a value must be if only a space is between it and the name. Else it is prose.
	minBareLength = 16
	// maxPieces bounds the memory of a Set. It has room for a thousand keys.
	maxPieces = 40_000
)

var (
	// code matches a cluster secret or an invitation. Both are longer than any name.
	code = regexp.MustCompile(`(?i)ss[pi]1[a-z0-9-]{60,}`)
	// key matches 32 bytes in base64.
	key = regexp.MustCompile(`[A-Za-z0-9+/]{43}=`)
	// password matches the password in a URL, which may have any character.
	password = regexp.MustCompile(`://[^\s:/@]*:(\S+)@`)
	// nextKey matches the end of a value inside { }.
	nextKey = regexp.MustCompile(`^,\s*["']?[\w.-]{1,40}["']?:\s`)
	// keyLine matches a line that begins with a key or an item.
	keyLine = regexp.MustCompile(`^\s*(- |[#}\]]|["']?[\w.-]+["']?:(\s|$))`)
)

// IsCode reports whether text has a cluster secret or an invitation.
func IsCode(text string) bool { return len(text) > 60 && code.MatchString(text) }

// IsKey reports whether text has the shape of an ESPHome key.
func IsKey(text string) bool { return len(text) == 44 && key.MatchString(text) }

// Set is the secrets of some texts. The zero value has none.
type Set struct {
	pieces map[string]bool // each piece of each secret; a shorter secret is there whole
}

// Learn adds the secrets of a configuration, or of a line KEY=VALUE. It returns the text without them.
func (s *Set) Learn(text string) string {
	for _, found := range password.FindAllStringSubmatch(text, maxPieces) {
		s.add(found[1] + " " + strings.NewReplacer("/", " ", "?", " ", "#", " ").Replace(found[1])) // a parser of URLs cuts it there
	}
	for _, found := range slices.Concat(code.FindAllString(text, maxPieces), key.FindAllString(text, maxPieces)) {
		s.add(found)
	}
	var out strings.Builder
	keyColumn := -1 // the indentation of a secret's key, while its value may go on
	for line := range strings.Lines(text) {
		content := strings.TrimSpace(line)
		switch {
		case content == "":
			out.WriteString(line)
		case keyColumn >= 0 && content[0] != '#' && continuesValue(line, keyColumn):
			s.add(content)
			out.WriteString(strings.Replace(line, content, Hidden, 1))
		default:
			if at := s.learnLine(&out, line); at >= 0 || content[0] != '#' {
				keyColumn = at
			}
		}
	}
	return password.ReplaceAllStringFunc(out.String(), func(url string) string {
		user, _, _ := strings.Cut(url[len("://"):], ":")
		return "://" + user + ":" + Hidden + "@"
	})
}

// continuesValue reports whether line continues the value of a key that is at keyColumn in an earlier line.
func continuesValue(line string, keyColumn int) bool {
	indent := len(line) - len(strings.TrimLeft(line, " \t"))
	return indent > keyColumn || !keyLine.MatchString(line)
}

// learnLine is Learn for one line. If a value may go on in the next line, it returns the column of its
// key; else -1.
func (s *Set) learnLine(out *strings.Builder, line string) (column int) {
	column = -1
	done := 0
	isComment := false
	isFlow := false
	for at := 0; at < len(line); {
		begin := at
		for at < len(line) && isNameByte(line[at]) {
			at++
		}
		if at == begin {
			startsComment := line[at] == '#' && (at == 0 || line[at-1] <= ' ')
			isComment = isComment || startsComment
			isFlow = isFlow || line[at] == '{'
			at++
			continue
		}
		if !isSecretName(line[begin:at]) {
			continue
		}
		from, to, ok := valueAfter(line, at, isFlow)
		if !ok {
			continue
		}
		if !isComment && strings.TrimSpace(line[to:]) == "" {
			column = begin
		}
		if value := line[from:to]; !isHarmless(value) {
			if !isComment || !strings.Contains(value, " ") { // a comment may have prose after a colon
				s.add(value)
			}
			out.WriteString(line[done:from] + Hidden)
			done = to
		}
		at = to
	}
	out.WriteString(line[done:])
	return column
}

// valueAfter finds the value of the name that ends at line[at]. ok is false if the name is no key.
func valueAfter(line string, at int, isFlow bool) (from, to int, ok bool) {
	line = strings.TrimRight(line, " \t\r\n")
	from = len(line) - len(strings.TrimLeft(line[at:], "\"' \t"))
	if from < len(line) && strings.IndexByte(":=;", line[from]) >= 0 {
		from = len(line) - len(strings.TrimLeft(line[from:], ":=; \t"))
	} else {
		word := line[from:min(len(line), from+minBareLength)]
		if from == at || len(word) < minBareLength || strings.ContainsAny(word, " \t#,") {
			return 0, 0, false
		}
	}
	var quote byte
	for to = from; to < len(line); to++ {
		switch c := line[to]; {
		case to == from && (c == '"' || c == '\''):
			quote = c
		case quote != 0 && c == quote:
			quote = 0
		case quote == 0 && isFlow && endsFlowValue(line[to:]):
			return from, to, true
		}
	}
	return from, to, true
}

// endsFlowValue reports whether a value inside { } ends where rest begins. rest must not be empty.
func endsFlowValue(rest string) bool {
	return rest[0] == '}' || (rest[0] == ',' && nextKey.MatchString(rest[:min(len(rest), 64)]))
}

// isHarmless reports whether a value is known to be no secret.
func isHarmless(value string) bool {
	word, _, _ := strings.Cut(strings.ToLower(value), " #")
	word = strings.Trim(word, "\"' \t")
	return word == "" || word == "none" || strings.HasSuffix(word, "cluster.secret")
}

func isNameByte(c byte) bool {
	isLetter := 'a' <= c|0x20 && c|0x20 <= 'z'
	isDigit := '0' <= c && c <= '9'
	return isLetter || isDigit || c == '_' || c == '-'
}

// secretNames are how the names of secret keys end.
var secretNames = []string{"key", "secret", "token", "password", "passwd", "passphrase", "psk"}

// isSecretName reports whether a key's name ends in one of names, or its last word is one with a typo.
func isSecretName(name string) bool {
	name = strings.ToLower(name)
	last := name[strings.LastIndexAny(name, "_-")+1:]
	return slices.ContainsFunc(secretNames, func(known string) bool { return strings.HasSuffix(name, known) || isTypoOf(last, known) })
}

// isTypoOf reports whether one added, missing or wrong letter, or two swapped ones, make known into word.
func isTypoOf(word, known string) bool {
	for word != "" && known != "" && word[0] == known[0] {
		word, known = word[1:], known[1:]
	}
	for word != "" && known != "" && word[len(word)-1] == known[len(known)-1] {
		word, known = word[:len(word)-1], known[:len(known)-1]
	}
	if len(word) == 2 && len(known) == 2 {
		return word[0] == known[1] && word[1] == known[0]
	}
	return len(word) <= 1 && len(known) <= 1
}

// add adds a value, and each of its words: a message may quote one alone.
func (s *Set) add(value string) {
	value, _, _ = strings.Cut(value, " # ")
	if s.pieces == nil {
		s.pieces = map[string]bool{}
	}
	for _, word := range strings.FieldsFunc(value, func(r rune) bool { return r <= ' ' || strings.ContainsRune(`"',:{}[]*&`, r) }) {
		if len(word) >= minLength && len(word) < pieceLength && len(s.pieces) < maxPieces {
			s.pieces[word] = true
		}
		for at := 0; at+pieceLength <= len(word) && len(s.pieces) < maxPieces; at++ {
			s.pieces[word[at:at+pieceLength]] = true
		}
	}
}

// Hide returns text without the secrets and their parts, and without all that has the shape of a secret.
func (s *Set) Hide(text string) string {
	text = key.ReplaceAllString(code.ReplaceAllString(text, Hidden), Hidden)
	if len(s.pieces) == 0 {
		return text
	}
	var out strings.Builder
	until := -1 // the end of what is hidden so far
	for at := range len(text) {
		for size := minLength; size <= pieceLength && at+size <= len(text); size++ {
			if !s.pieces[text[at:at+size]] {
				continue
			}
			if at > until {
				out.WriteString(Hidden)
			}
			until = max(until, at+size)
		}
		if at >= until {
			out.WriteByte(text[at])
		}
	}
	return out.String()
}
