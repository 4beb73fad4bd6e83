package attachments

import (
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"os/user"
	"path/filepath"
	"slices"
	"strconv"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/bridge/line"
	"github.com/serialspan/serialspan/cmd/serialspan/internal/control"
	"github.com/serialspan/serialspan/mesh/identity"
	"github.com/serialspan/serialspan/mesh/problem"
	"github.com/serialspan/serialspan/registry/naming"
)

// keptFile holds the attachments that releases up to 0.11.0 have stored there. The next save moves them to keptV2File.
const keptFile = "attachments.json"

// kept is a stored attachment, with the user who requested it and the groups that the user had at that
// time.
type kept struct {
	client.AttachmentSpec
	User   int   `json:"user"`
	Groups []int `json:"groups,omitempty"`
}

// load creates the attachments from both files, with the rights of the users who requested them. It
// reports whether the files need to be rewritten.
func (s *Set) load() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	newer, isStale := s.keptV2.Get().rows, s.kept.Get().isV1
	for i, row := range slices.Concat(newer, s.kept.Get().rows) {
		// An attachment is in both files after a crash between the two writes of save. The row in keptV2File wins,
		// because it may have restrictions.
		if i >= len(newer) && slices.ContainsFunc(newer, func(k kept) bool { return isSamePlace(k.AttachmentSpec, row.AttachmentSpec) }) {
			isStale = true
			continue
		}
		w := &wantedAttachment{spec: row.AttachmentSpec, who: control.Caller{User: row.User, Groups: row.Groups}, origin: client.OriginCommand}
		s.all = append(s.all, w)
	}
	s.createMissing()
	return isStale
}

// save writes the attachments that were created by command, if they have changed. It waits for the
// disk, so mu must not be held.
func (s *Set) save() error {
	s.saving.Lock()
	defer s.saving.Unlock()

	s.mu.Lock()
	var rows []kept
	for _, w := range s.all {
		if w.origin == client.OriginCommand {
			row := kept{AttachmentSpec: w.spec, User: w.who.User, Groups: w.who.Groups}
			row.Take = client.TakeNormal // --take applies only once
			if w.spec.Take == client.TakePolite {
				row.Take = client.TakePolite
			}
			rows = append(rows, row)
		}
	}
	s.mu.Unlock()

	err := s.keptV2.Put(keptV2{rows: rows, foreign: s.keptV2.Get().foreign})
	var unmoved []kept // a row leaves keptFile only when it is safe in the other file, or no longer wanted
	for _, old := range s.kept.Get().rows {
		if err != nil && slices.ContainsFunc(rows, func(row kept) bool { return row.AttachmentSpec == old.AttachmentSpec }) {
			unmoved = append(unmoved, old)
		}
	}
	return cmp.Or(err, s.kept.Put(keptList{rows: unmoved}))
}

// Problems lists the attachments whose device is missing, that cannot be created, or that an update has
// dropped. self is this host's ID.
func (s *Set) Problems(self identity.NodeID) []problem.Problem {
	return slices.Concat(s.missingProblems(self), s.modbusProblems(), s.failedProblems(), s.foreignProblems())
}

// failedProblems lists the attachments that cannot be created.
func (s *Set) failedProblems() []problem.Problem {
	s.mu.Lock()
	defer s.mu.Unlock()
	var all []problem.Problem
	for _, w := range s.all {
		err := s.failure(w)
		if w.isDetached || err == nil {
			continue
		}
		name := "attachment " + w.spec.Where()
		if w.origin == client.OriginFile {
			name = w.configPlace
		}
		all = append(all, problem.FromError(problem.AttachmentFailed, name, err))
	}
	return all
}

// failure returns why an attachment has failed, or nil if it has not. The caller holds mu.
func (s *Set) failure(w *wantedAttachment) error {
	status, exists := s.attacher.Status(w.id)
	switch {
	case !exists:
		return w.err
	case attachment(status).State == client.AttachmentFailed:
		return status.Err
	}
	return nil
}

// keptList is the content of keptFile, a JSON array. It can also be read from a keptV1, the JSON object that the release
// before 0.1.0 wrote.
type keptList struct {
	rows []kept
	isV1 bool // the file was in the format keptV1
}

// MarshalJSON implements json.Marshaler.
func (l keptList) MarshalJSON() ([]byte, error) { return json.Marshal(l.rows) }

// UnmarshalJSON implements json.Unmarshaler.
func (l *keptList) UnmarshalJSON(text []byte) (err error) {
	l.isV1 = bytes.HasPrefix(text, []byte("{"))
	if l.isV1 {
		l.rows, err = parseKeptV1(text)
		return err
	}
	return json.Unmarshal(text, &l.rows)
}

// keptV1 is the format of keptFile in the release before 0.1.0.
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

// parseKeptV1 returns the attachments of a keptV1. That format does not store the users' groups, so
// they are looked up in the user database.
func parseKeptV1(text []byte) (rows []kept, err error) {
	var file keptV1
	if err := json.Unmarshal(text, &file); err != nil {
		return nil, err
	}
	if file.Version != 1 {
		return nil, errors.New("it is neither a list nor a version 1 file")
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
	others, _ := u.GroupIds() // after an error, only the primary group is returned
	for _, text := range append([]string{u.Gid}, others...) {
		if id, err := strconv.Atoi(text); err == nil && !slices.Contains(groups, id) {
			groups = append(groups, id)
		}
	}
	return groups
}

// keptV2File stores the attachments that were created by command, so that they are recreated after a restart.
const keptV2File = "attachments-v2.json"

// keptV2 is the content of keptV2File.
type keptV2 struct {
	rows []kept
	// foreign holds the rows that this release cannot read, for example because of an unknown key. They
	// stay in the file, and are not started.
	foreign []json.RawMessage
}

// keptV2Text is the JSON form of a keptV2.
type keptV2Text struct {
	Version     int               `json:"version"`
	Attachments []json.RawMessage `json:"attachments"`
}

// MarshalJSON implements json.Marshaler.
func (l keptV2) MarshalJSON() ([]byte, error) {
	file := keptV2Text{Version: 2, Attachments: []json.RawMessage{}}
	for _, row := range l.rows {
		text, err := json.Marshal(row)
		if err != nil {
			return nil, err
		}
		file.Attachments = append(file.Attachments, text)
	}
	file.Attachments = append(file.Attachments, l.foreign...)
	return json.Marshal(file)
}

// UnmarshalJSON implements json.Unmarshaler.
func (l *keptV2) UnmarshalJSON(text []byte) error {
	var file keptV2Text
	if err := json.Unmarshal(text, &file); err != nil {
		return err
	}
	if file.Version != 2 {
		return fmt.Errorf("its version is %d, not 2", file.Version)
	}
	*l = keptV2{}
	for _, text := range file.Attachments {
		if row, err := parseKept(text); err == nil {
			l.rows = append(l.rows, row)
		} else {
			l.foreign = append(l.foreign, text)
		}
	}
	return nil
}

// parseKept decodes a row. It fails on an unknown key, but still returns the values of the known keys.
func parseKept(text []byte) (row kept, err error) {
	d := json.NewDecoder(bytes.NewReader(text))
	d.DisallowUnknownFields()
	err = d.Decode(&row)
	return row, err
}

// foreignProblems names the stored attachments that this release cannot start.
func (s *Set) foreignProblems() (all []problem.Problem) {
	for _, text := range s.keptV2.Get().foreign {
		row, err := parseKept(text)
		all = append(all, problem.Problem{
			Code:   problem.AttachmentUnreadable,
			Object: fmt.Sprintf("attachment of %q", row.Device),
			Cause:  "it was not started, because this version cannot read it: " + naming.Printable(err.Error()),
			Next:   "update SerialSpan, or stop the agent and remove it from " + filepath.Join(s.dir, keptV2File),
		})
	}
	return all
}
