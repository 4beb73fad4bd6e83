package attachments

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/user"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/bridge/line"
	"github.com/serialspan/serialspan/mesh/problem"
	"github.com/serialspan/serialspan/registry/naming"
)

// keptList is the content of keptFile. It is written as a JSON array, which is all that 0.1.0
// reads. It is also read from the object that the release before 0.1.0 writes, keptV1.
type keptList struct {
	rows []kept
	isV1 bool // it was read from a keptV1
}

// MarshalJSON implements json.Marshaler.
func (l keptList) MarshalJSON() ([]byte, error) { return json.Marshal(l.rows) }

// UnmarshalJSON implements json.Unmarshaler.
func (l *keptList) UnmarshalJSON(text []byte) (err error) {
	if l.isV1 = bytes.HasPrefix(text, []byte("{")); l.isV1 {
		l.rows, err = parseKeptV1(text)
		return err
	}
	return json.Unmarshal(text, &l.rows)
}

// keptV1 is keptFile as the release before 0.1.0 writes it.
type keptV1 struct {
	Version     int `json:"version"`
	Attachments []struct {
		Device string `json:"device"`
		PTY    struct {
			Link  string `json:"link"`
			Mode  uint32 `json:"mode"`
			Group string `json:"group"`
		} `json:"pty"`
		TCP     string        `json:"tcp"`
		RFC2217 string        `json:"rfc2217"`
		Expose  bool          `json:"expose"`
		Line    line.Settings `json:"line"`
		Take    client.Take   `json:"take"`
		User    int           `json:"user"`
	} `json:"attachments"`
}

// parseKeptV1 returns the attachments of a keptV1. That format has no groups of users, so
// each user gets those of the user database.
func parseKeptV1(text []byte) (rows []kept, err error) {
	var file keptV1
	if err := json.Unmarshal(text, &file); err != nil {
		return nil, err
	}
	if file.Version != 1 {
		return nil, errors.New("it is neither a list nor of version 1")
	}
	for _, a := range file.Attachments {
		rows = append(rows, kept{
			AttachmentSpec: client.AttachmentSpec{
				Device: a.Device, TCP: a.TCP, RFC2217: a.RFC2217, Expose: a.Expose, Line: a.Line, Take: a.Take,
				PTY: client.File{Link: a.PTY.Link, Mode: client.FileMode(a.PTY.Mode & 0o777), Group: a.PTY.Group},
			},
			User: a.User, Groups: groupsOf(a.User),
		})
	}
	return rows, nil
}

// groupsOf returns the groups of a user, the primary one first; nil for an unknown user.
func groupsOf(uid int) (groups []int) {
	u, err := user.LookupId(strconv.Itoa(uid))
	if err != nil {
		return nil
	}
	others, _ := u.GroupIds() // without them the user has the primary group
	for _, text := range append([]string{u.Gid}, others...) {
		if id, err := strconv.Atoi(text); err == nil && !slices.Contains(groups, id) {
			groups = append(groups, id)
		}
	}
	return groups
}

// droppedFile is where 0.1.0 moves a keptV1, which it cannot read.
const droppedFile = keptFile + ".broken"

// droppedProblems names the attachments of droppedFile whose paths and addresses are free, each
// with the command that makes it again. The agent does not make them itself: one may open a
// port to the network that nobody wants any more.
func (s *Set) droppedProblems() (all []problem.Problem) {
	var dropped keptList
	path := filepath.Join(s.dir, droppedFile)
	if text, err := os.ReadFile(path); err != nil || json.Unmarshal(text, &dropped) != nil || !dropped.isV1 {
		return nil
	}
	places := s.Places()
	for _, row := range dropped.rows {
		if row.Err() != nil || slices.ContainsFunc(places, func(a client.Attachment) bool { return a.Where == row.Where() }) {
			continue
		}
		as := ""
		if row.User > 0 {
			as = fmt.Sprintf(" as user %d", row.User)
		}
		all = append(all, problem.Newf(problem.AttachmentDropped, "attachment "+row.Where(), "the update to 0.1.0 dropped it; if you still want it, run%s: %s", as, attachCommand(row.AttachmentSpec)))
	}
	if len(all) > 0 {
		all = append(all, problem.Newf(problem.AttachmentDropped, "state directory", "%s has the attachments that the update to 0.1.0 dropped; to dismiss these notices: rm %s",
			droppedFile, naming.ShellWord(path)))
	}
	return all
}

// attachCommand returns the command that makes an attachment of a keptV1.
func attachCommand(spec client.AttachmentSpec) string {
	words := []string{"serialspan", "attach", spec.Device, "--" + string(spec.Kind()), spec.Where()}
	switch f := spec.File(); {
	case f == nil:
	case f.Mode != 0:
		words = append(words, "--mode", f.Mode.String())
	case f.Group == "":
		words = append(words, "--mode", "0600") // or attach would let the group of serial ports in
	}
	if spec.PTY.Group != "" {
		words = append(words, "--group", spec.PTY.Group)
	}
	if spec.Expose {
		words = append(words, "--expose")
	}
	if !spec.Line.IsZero() {
		words = append(words, "--line", spec.Line.String())
	}
	for i, word := range words {
		words[i] = naming.ShellWord(word)
	}
	return strings.Join(words, " ")
}
