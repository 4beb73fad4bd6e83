// Package secrets finds the secrets in the text of a configuration, and hides them in other texts.
//
// A secret is the value of a key with a name such as "password" or "token". The name may have a typo, and
// the value may have any form. The text need not be valid YAML. A value that looks like a cluster secret,
// an invitation, an identity or an ESPHome key is a secret under any name.
package secrets

import (
	"regexp"
	"slices"
	"strings"
)

// Hidden is the text that replaces a secret.
const Hidden = "(secret)"

const (
	// pieceLength is the length in bytes of the substrings of a secret that Hide searches for. It searches
	// for substrings because a message may quote only part of a value.
	pieceLength = 8
	// minLength is the length of the shortest secret that Hide searches for.
	minLength = 5
	// minBareLength is the minimum length of a value that follows its name after only a space, as in
	// "token VALUE". A shorter word is treated as prose.
	minBareLength = 16
	// maxPieces limits the memory of a Set. It is enough for a thousand ESPHome keys.
	maxPieces = 40_000
)

var (
	// code matches a cluster secret or an invitation. Both are longer than any name.
	code = regexp.MustCompile(`(?i)ss[pi]1[a-z0-9-]{60,}`)
	// identity matches a private identity, as provisioned or as in the state directory.
	identity = regexp.MustCompile(`(?i)ssk1[a-z0-9]{50,}|seed\s+[0-9a-f]{50,}`)
	// key matches 32 bytes in base64.
	key = regexp.MustCompile(`[A-Za-z0-9+/]{43}=`)
	// password matches the password in a URL, which may have any character.
	password = regexp.MustCompile(`://[^\s:/@]*:(\S+)@`)
	// nextKey matches a comma followed by the next key, which ends a value inside { }.
	nextKey = regexp.MustCompile(`^,\s*["']?[\w.-]{1,40}["']?:\s`)
	// keyLine matches a line that begins with a key, a list item, a comment or a closing bracket.
	keyLine = regexp.MustCompile(`^\s*(- |[#}\]]|["']?[\w.-]+["']?:(\s|$))`)
)

// IsCode reports whether text contains a cluster secret or an invitation.
func IsCode(text string) bool { return len(text) > 60 && code.MatchString(text) }

// IsIdentity reports whether text contains a private identity.
func IsIdentity(text string) bool { return len(text) > 50 && identity.MatchString(text) }

// IsKey reports whether text has the shape of an ESPHome key.
func IsKey(text string) bool { return len(text) == 44 && key.MatchString(text) }

// Set holds the secrets that Learn has found. The zero value is an empty set.
type Set struct {
	// pieces holds every substring of pieceLength bytes of every secret. Shorter secrets are stored whole.
	pieces map[string]bool
}

// Learn adds the secrets in text to the set, and returns text with the secrets hidden. text is a
// configuration or a line of the form KEY=VALUE.
func (s *Set) Learn(text string) string {
	for _, found := range password.FindAllStringSubmatch(text, maxPieces) {
		// A URL parser may cut the password at / ? or #, and quote the parts in its error.
		s.add(found[1] + " " + strings.NewReplacer("/", " ", "?", " ", "#", " ").Replace(found[1]))
	}
	for _, shape := range []*regexp.Regexp{code, identity, key} {
		for _, found := range shape.FindAllString(text, maxPieces) {
			s.add(found)
		}
	}

	var out strings.Builder
	keyColumn := -1 // the column of a secret's key while its value may continue, or -1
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

// learnLine is Learn for one line, and writes the result to out. If a secret may continue on the next
// line, learnLine returns the column of its key. Otherwise it returns -1.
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

// valueAfter returns the bounds of the value that follows the name ending at line[at]. ok is false if the
// name is not used as a key. isFlow is true inside { }.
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

// isHarmless reports whether a value is certainly not a secret.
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

// secretNames are the suffixes of key names that hold a secret.
var secretNames = []string{"key", "secret", "token", "password", "passwd", "passphrase", "psk"}

// isSecretName reports whether a key's name ends in one of secretNames, or whether its last word is a
// misspelling of one of them.
func isSecretName(name string) bool {
	name = strings.ToLower(name)
	last := name[strings.LastIndexAny(name, "_-")+1:]
	return slices.ContainsFunc(secretNames, func(known string) bool { return strings.HasSuffix(name, known) || isTypoOf(last, known) })
}

// isTypoOf reports whether word differs from known by at most one typo: an added, missing or wrong letter,
// or two swapped letters.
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

// add adds each word of a value to the set separately, because a message may quote a single word.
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

// Hide replaces the learned secrets and their substrings in text with Hidden. It also replaces anything
// that looks like a cluster secret, an invitation, an identity or an ESPHome key.
func (s *Set) Hide(text string) string {
	for _, shape := range []*regexp.Regexp{code, identity, key} {
		text = shape.ReplaceAllString(text, Hidden)
	}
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
