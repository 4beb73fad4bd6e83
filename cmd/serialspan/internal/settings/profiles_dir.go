package settings

import (
	"crypto/sha256"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
)

// FollowProfiles reads the configuration again if a file in devices.profiles_dir has changed.
func (s *Settings) FollowProfiles() (changed bool) {
	sum := profilesSum(s.Current().Devices.ProfilesDir)
	s.mu.Lock()
	before := s.profiles
	s.profiles = sum
	s.mu.Unlock()
	if sum != before {
		s.Reload()
	}
	return sum != before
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

// ProfilesProblems lists the files in devices.profiles_dir that look like profiles and are not read.
func (s *Settings) ProfilesProblems() []string {
	config := s.Current()
	if config.Devices.ProfilesDir == "" {
		return nil
	}
	var all []string
	entries, _ := os.ReadDir(config.Devices.ProfilesDir) // the next reload reports an error
	for _, entry := range entries {
		if name := entry.Name(); strings.HasSuffix(name, ".yml") && !strings.HasPrefix(name, ".") {
			all = append(all, fmt.Sprintf("%s: %q is not read; rename it, so that it ends in .yaml", config.Place("devices.profiles_dir"), name))
		}
	}
	return all
}
