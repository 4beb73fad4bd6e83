package agent

import (
	"crypto/sha256"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
)

// followProfiles reads the configuration again if a file in devices.profiles_dir has changed.
func (a *Agent) followProfiles() {
	s := &a.settings
	sum := profilesSum(s.current().Devices.ProfilesDir)
	s.mu.Lock()
	before := s.profiles
	s.profiles = sum
	s.mu.Unlock()
	if sum != before {
		a.reload()
		a.changes.tell()
	}
}

// profilesSum returns a checksum of the profiles in devices.profiles_dir. Files that cannot be
// read are left out; loadProfiles reports them.
func profilesSum(dir string) (sum [sha256.Size]byte) {
	if dir == "" {
		return sum
	}
	hash := sha256.New()
	entries, err := os.ReadDir(dir)
	fmt.Fprintln(hash, err)
	for _, entry := range entries {
		if !isProfileFile(entry.Name()) {
			continue
		}
		path := filepath.Join(dir, entry.Name())
		fmt.Fprintln(hash, path)
		if info, err := os.Stat(path); err != nil || !info.Mode().IsRegular() {
			continue // to open a FIFO would block
		}
		if file, err := os.Open(path); err == nil {
			_, _ = io.Copy(hash, io.LimitReader(file, maxProfileFile+1))
			file.Close()
		}
	}
	hash.Sum(sum[:0])
	return sum
}

func isProfileFile(name string) bool {
	return strings.HasSuffix(name, ".yaml") && !strings.HasPrefix(name, ".")
}
