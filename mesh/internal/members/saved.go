package members

import (
	"context"
	"errors"
	"io/fs"
	"slices"
	"time"

	"github.com/serialspan/serialspan/mesh/roster"
)

// File is the list of known members in the state directory.
const File = "members"

// Added and removed members are saved in batches, at least saveGap apart. A long list takes more to
// write and changes more often, so its gap is saveGapPerMember for each member.
const (
	saveGap          = 3 * time.Second
	saveGapPerMember = 50 * time.Millisecond
)

// savedList is the state of File and ForgottenFile. Only Recall uses it, and later saveLoop.
type savedList struct {
	texts     map[string]string // of each file, as last read or written; empty: unknown
	records   []roster.Signed   // of File, as last read or passed to the store, by NodeID
	changes   uint64            // Members.Changes at the last check
	notBefore time.Duration     // the earliest time for the next check
}

// Recall takes the members that were known at the last stop.
func (m *Members) Recall() {
	records, forgotten := m.saved.read(&m.cfg, File), m.saved.read(&m.cfg, ForgottenFile)
	m.saved.records = records
	m.do(func() {
		for _, r := range records {
			m.merge(r, false)
			m.cfg.Paths.Verify(r.ID()) // only verified members are saved
		}
		for _, r := range forgotten {
			m.forgotten.add(0, r)
		}
	})
}

// read returns the valid records in a file.
func (l *savedList) read(cfg *Config, file string) (records []roster.Signed) {
	text, err := cfg.Store.Read(file)
	if err == nil {
		records, err = roster.Unmarshal(cfg.Cluster, text)
	}
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		cfg.Logger.Warn("list of known members damaged", "err", err, "kept", len(records))
	}
	l.texts[file] = string(text)
	return records
}

// saveLoop makes all writes to the store, so that no handshake or timer waits for the disk.
func (m *Members) saveLoop(ctx context.Context) {
	second, periodic := time.NewTicker(time.Second), time.NewTicker(saveEvery)
	defer second.Stop()
	defer periodic.Stop()
	for {
		select {
		case <-m.epochChanged:
			m.saveEpoch()
		case <-second.C:
			m.saveIfSetChanged()
		case <-periodic.C:
			m.save()
		case <-ctx.Done():
			m.saveEpoch()
			m.save()
			return
		}
	}
}

// saveEpoch stores an epoch that began after the start. If a crash loses it, the next process learns it from a member.
func (m *Members) saveEpoch() {
	if epoch := m.Own().Epoch; epoch != m.cfg.Store.Epoch() {
		m.cfg.Store.SetEpoch(epoch)
	}
}

// verified returns the records of the other members that are verified and not ephemeral, by NodeID.
func (m *Members) verified() []roster.Signed {
	return slices.DeleteFunc(m.cfg.Roster.All(), func(s roster.Signed) bool { return s.IsEphemeral() || !m.cfg.Paths.Status(s.ID()).Verified })
}

// saveIfSetChanged saves the list if a verified member was added or removed. A newer record of a saved
// member waits for the periodic save.
func (m *Members) saveIfSetChanged() {
	changes := m.Changes()
	if changes == m.saved.changes || m.now() < m.saved.notBefore {
		return
	}
	records := m.verified()
	m.saved.changes = changes
	m.saved.notBefore = m.now() + max(saveGap, time.Duration(len(records))*saveGapPerMember)
	if !slices.EqualFunc(records, m.saved.records, func(a, b roster.Signed) bool { return a.ID() == b.ID() }) {
		m.save()
	}
}

// save writes both lists. ForgottenFile comes first, so that a crash cannot lose a member that has just moved there.
func (m *Members) save() {
	m.saved.records = m.verified()
	_, exists := m.saved.texts[ForgottenFile]
	if forgotten := m.Forgotten(); exists || len(forgotten) > 0 {
		m.saved.write(&m.cfg, ForgottenFile, forgotten)
	}
	m.saved.write(&m.cfg, File, m.saved.records)
}

// write writes records to a file, if they have changed: the disk may be an eMMC that wears out.
func (l *savedList) write(cfg *Config, file string, records []roster.Signed) {
	all := roster.New(cfg.Roster.Self())
	for _, s := range records {
		all.Merge(s)
	}
	list := string(all.Marshal())
	if list == l.texts[file] {
		return
	}
	l.texts[file] = list
	if err := cfg.Store.Write(file, list); err != nil {
		cfg.Logger.Warn("list of known members not saved", "err", err)
		l.texts[file] = "" // the store's own retries may or may not succeed
	}
}
