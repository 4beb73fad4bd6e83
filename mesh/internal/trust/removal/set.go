package removal

import (
	"bytes"
	"cmp"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/serialspan/serialspan/mesh/identity"
)

const (
	// MaxStatements is the capacity of a Set.
	MaxStatements = 2048
	// maxUnhonoured is the size from which on a Set refuses statements whose issuer this host does not
	// honour. Such statements are stored and forwarded because other members may honour them, or this host
	// may do so later.
	maxUnhonoured = 256
)

// ErrFull means that a Set has no room for another statement.
var ErrFull = errors.New("too many removals")

// key identifies a statement in a Set, which holds one statement for each pair of removed host and issuer.
type key struct{ node, issuer identity.NodeID }

// Set holds statements, and never shrinks. It is not safe for concurrent use. The zero value is an empty set.
type Set struct {
	statements map[key]Statement
	nodes      map[identity.NodeID][]identity.NodeID // for each removed host, the issuers that have removed it
}

// Add adds a statement, and reports whether the set changed. honours reports whether this host honours an
// issuer. The error wraps ErrFull.
func (s *Set) Add(statement Statement, honours func(issuer identity.NodeID) bool) (added bool, err error) {
	k := key{statement.node, statement.issuer}
	if held, ok := s.statements[k]; ok {
		// Of two statements by one issuer, keep the one with the larger key number, or else the smaller encoding,
		// so that all members keep the same one.
		if cmp.Or(cmp.Compare(held.key, statement.key), cmp.Compare(statement.wire, held.wire)) < 0 {
			s.statements[k] = statement
			added = true
		}
		return added, nil
	}

	limit := MaxStatements
	if !honours(statement.issuer) {
		limit = maxUnhonoured
	}
	if len(s.statements) >= limit {
		return false, fmt.Errorf("store removal of %s: %w: %d", statement.node, ErrFull, len(s.statements))
	}

	if s.statements == nil {
		s.statements = make(map[key]Statement)
		s.nodes = make(map[identity.NodeID][]identity.NodeID)
	}
	s.statements[k] = statement
	s.nodes[k.node] = append(s.nodes[k.node], k.issuer)
	return true, nil
}

// Find returns a statement that removes node and whose issuer is honoured. If there are several, it returns
// the one with the smallest issuer.
func (s *Set) Find(node identity.NodeID, honours func(issuer identity.NodeID) bool) (Statement, bool) {
	var found Statement
	for _, issuer := range s.nodes[node] {
		if honours(issuer) && (found.issuer.IsZero() || issuer.Compare(found.issuer) < 0) {
			found = s.statements[key{node, issuer}]
		}
	}
	return found, !found.node.IsZero()
}

// All returns the statements, sorted by removed host and then by issuer.
func (s *Set) All() []Statement {
	all := make([]Statement, 0, len(s.statements))
	for _, statement := range s.statements {
		all = append(all, statement)
	}
	slices.SortFunc(all, func(a, b Statement) int { return cmp.Or(a.node.Compare(b.node), a.issuer.Compare(b.issuer)) })
	return all
}

// Digest returns a hash of all statements. It is equal on members that hold the same statements.
func (s *Set) Digest() [sha256.Size]byte {
	h := sha256.New()
	for _, statement := range s.All() {
		sum := statement.hash()
		h.Write(sum[:])
	}
	return [sha256.Size]byte(h.Sum(nil))
}

// Marshal returns the set as text, in the format that the package comment describes.
func (s *Set) Marshal() []byte {
	var out bytes.Buffer
	out.WriteString("# SerialSpan nodes that were removed from the cluster, as signed.\n")
	for _, statement := range s.All() {
		fmt.Fprintf(&out, "%x\n", statement.wire)
	}
	return out.Bytes()
}

// Unmarshal adds the statements in a text from Marshal. It skips those that are invalid or do not fit, and
// then returns an error with their number.
func (s *Set) Unmarshal(cluster identity.ClusterID, text []byte, honours func(issuer identity.NodeID) bool) error {
	bad := 0
	for line := range strings.Lines(string(text)) {
		line = strings.TrimSpace(line)
		if line == "" || line[0] == '#' {
			continue
		}

		wire, err := hex.DecodeString(line)
		if err == nil {
			var statement Statement
			if statement, err = Parse(cluster, wire); err == nil {
				_, err = s.Add(statement, honours)
			}
		}
		if err != nil {
			bad++
		}
	}

	if bad > 0 {
		return fmt.Errorf("read removals: %w: %d of them", ErrStatement, bad)
	}
	return nil
}
