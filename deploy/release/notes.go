package main

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"time"
)

// heading begins a release in CHANGELOG.md: "## [1.2.3] - 2026-12-17".
var heading = regexp.MustCompile(`(?m)^## \[(\d+\.\d+\.\d+\S*)\] - (\d{4}-\d\d-\d\d)$`)

// link is a link to a file of the repository, in Markdown.
var link = regexp.MustCompile(`\]\((\w[\w./-]*\.md[^)]*)\)`)

// readNotes takes the newest release from CHANGELOG.md: its version, its date and
// what changed.
func (r *release) readNotes() error {
	text, err := os.ReadFile(filepath.Join(r.root, "CHANGELOG.md"))
	if err != nil {
		return err
	}
	r.version, r.date, r.notes, err = newest(string(text), r.homepage())
	return err
}

func newest(changelog, homepage string) (version string, date time.Time, notes string, err error) {
	at := heading.FindStringSubmatchIndex(changelog)
	if at == nil {
		return "", date, "", errors.New(`CHANGELOG.md has no release: add a heading such as "## [1.2.3] - 2026-12-17"`)
	}
	version = changelog[at[2]:at[3]]
	if date, err = time.Parse(time.DateOnly, changelog[at[4]:at[5]]); err != nil {
		return "", date, "", fmt.Errorf("date of release %s in CHANGELOG.md: %w", version, err)
	}
	notes, _, _ = strings.Cut(changelog[at[1]:], "\n## [")
	// Elsewhere the links have to say where the repository is.
	notes = link.ReplaceAllString(notes, "]("+homepage+"/blob/v"+version+"/$1)")
	return version, date, "# SerialSpan " + version + "\n\n" + strings.TrimSpace(notes) + "\n", nil
}
