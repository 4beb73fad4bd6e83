package attachments

import (
	"bytes"
	"encoding/json"
	"fmt"
	"path/filepath"

	"github.com/serialspan/serialspan/mesh/problem"
	"github.com/serialspan/serialspan/registry/naming"
)

// keptV2File has the attachments made by command that use a key or value which 0.1.0 lacks. In
// keptFile, 0.1.0 would start them without that key: without read_only, or without from.
const keptV2File = "attachments-v2.json"

// keptV2 is the content of keptV2File.
type keptV2 struct {
	rows []kept
	// foreign are rows with a key that this release lacks. They stay in the file, and are not started.
	foreign []json.RawMessage
}

// keptV2Text is a keptV2 as it is written.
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
		return fmt.Errorf("it is of version %d, not 2", file.Version)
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

// parseKept reads a row, and refuses unknown keys. It returns the known keys also then.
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
		all = append(all, problem.Newf(problem.AttachmentUnreadable, fmt.Sprintf("attachment of %q", row.Device), "it is not started, since this version cannot read it: %s; update SerialSpan, or stop the agent and remove it from %s", naming.Printable(err.Error()), filepath.Join(s.dir, keptV2File)))
	}
	return all
}
