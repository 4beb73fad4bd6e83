package state

import (
	"bytes"
	"errors"
	"fmt"
	"iter"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"
)

// source feeds numbered records to an AppendFile. Only the last ten are kept when the file is rewritten.
type source struct {
	*AppendFile
	mu      sync.Mutex
	records [][]byte
	given   int
	writes  []time.Time
}

func open(path string) (*source, error) {
	s := &source{}
	from := func(first func() int) func() iter.Seq[[]byte] {
		return func() iter.Seq[[]byte] {
			s.mu.Lock()
			defer s.mu.Unlock()
			records := s.records[first():]
			s.given, s.writes = len(s.records), append(s.writes, time.Now())
			return slices.Values(records)
		}
	}
	var err error
	s.AppendFile, err = OpenAppendFile(AppendConfig{
		Path: path, MaxSize: 1000, New: from(func() int { return s.given }), All: from(func() int { return max(0, len(s.records)-10) }),
	}, func(r []byte) { s.records = append(s.records, r) })
	s.given = len(s.records)
	return s, err
}

func (s *source) add(n int) {
	s.mu.Lock()
	s.records = append(s.records, fmt.Appendf(nil, "%04d", n))
	s.mu.Unlock()
	s.Changed()
}

// count returns the number of writes. A write to a full file calls both New and All, and counts once.
func (s *source) count() int {
	s.mu.Lock()
	defer s.mu.Unlock()
	return len(slices.CompactFunc(slices.Clone(s.writes), time.Time.Equal))
}

func stored(t *testing.T, path string, wantErr error) string {
	t.Helper()
	s, err := open(path)
	if !errors.Is(err, wantErr) {
		t.Errorf("open: %v, want %v", err, wantErr)
	}
	return string(bytes.Join(s.records, []byte(" ")))
}

func TestWritesAreSparing(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		path := filepath.Join(t.TempDir(), "file")
		s, _ := open(path)
		time.Sleep(time.Hour)
		if _, err := os.Stat(path); err == nil {
			t.Error("the file was created before any change")
		}

		for i := range 600 {
			s.add(i)
			time.Sleep(time.Second)
			if i == 30 && s.count() != 20 {
				t.Errorf("%d writes in the first 30s, want a burst of 20", s.count())
			}
			if info, err := os.Stat(path); err != nil || info.Size() > 1000 || info.Mode() != 0o600 {
				t.Fatalf("stat: got %+v, %v; want at most 1000 bytes and mode 0600", info, err)
			}
		}
		time.Sleep(time.Hour)
		if s.count() != 30 {
			t.Errorf("%d writes for ten minutes of changes, want 30", s.count())
		}

		s.add(9999)
		s.Close()
		if have := stored(t, path, nil); have[len(have)-14:] != "0598 0599 9999" {
			t.Errorf("the records are %s, want them to end with 0598 0599 9999", have)
		}
	})
}

func TestDamage(t *testing.T) {
	path := filepath.Join(t.TempDir(), "file")
	var whole []byte
	for _, r := range []string{"0001", "0002", "0003"} {
		whole = appendRecord(whole, []byte(r))
	}
	write := func(content []byte) {
		if err := os.WriteFile(path, content, 0o600); err != nil {
			t.Fatal(err)
		}
	}

	size := len(whole) / 3
	for cut := 2 * size; cut < len(whole); cut++ {
		for _, zeros := range []int{0, 100} {
			write(append(slices.Clone(whole[:cut]), make([]byte, zeros)...))
			s, err := open(path)
			s.add(4)
			s.Close()
			if have := stored(t, path, nil); have != "0001 0002 0004" || err != nil {
				t.Errorf("truncated at %d, with %d zeros: got %s, %v; want 0001 0002 0004", cut, zeros, have, err)
			}
		}
	}

	for at := size; at < 2*size; at++ {
		flipped := slices.Clone(whole)
		flipped[at] ^= 4
		write(flipped)
		if have := stored(t, path, ErrDamaged); have != "0001 0003" {
			t.Errorf("with byte %d corrupted, the records are %s; want 0001 0003", at, have)
		}
	}

	for _, content := range [][]byte{make([]byte, len(whole)), bytes.Repeat([]byte(marker+"x"), 9), whole[:size-1]} {
		write(content)
		stored(t, path, ErrDamaged)
	}
	write(nil)
	stored(t, path, nil)
}

func TestFailedWriteIsRepeated(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		dir := filepath.Join(t.TempDir(), "missing")
		path := filepath.Join(dir, "file")
		s, _ := open(path)
		s.add(1)
		time.Sleep(time.Second)
		if s.Err() == nil {
			t.Error("no error without the directory")
		}

		if err := os.Mkdir(dir, 0o700); err != nil {
			t.Fatal(err)
		}
		time.Sleep(time.Minute)
		if have := stored(t, path, nil); have != "0001" || s.Err() != nil {
			t.Errorf("after the retry: got the records %q and error %v, want 0001 and nil", have, s.Err())
		}

		s.add(2)
		err := s.Remove()
		s.add(3)
		time.Sleep(time.Hour)
		if left, _ := os.ReadDir(dir); len(left) > 0 || err != nil {
			t.Errorf("Remove left %v and returned %v, want no files and nil", left, err)
		}
	})
}

func FuzzDecode(f *testing.F) {
	f.Add(appendRecord(appendRecord(nil, []byte("one")), nil))
	f.Add(append([]byte(marker+"\xff\xff\xff\xff"), appendRecord(nil, []byte(marker))...))
	f.Fuzz(func(t *testing.T, content []byte) {
		var again []byte
		skipped, _ := decode(content, func(r []byte) { again = appendRecord(again, r) })
		if len(again)+skipped != len(content) || skipped == 0 && !bytes.Equal(again, content) {
			t.Errorf("decoding %x skipped %d bytes, but the rest re-encodes as %x", content, skipped, again)
		}
	})
}
