package settings

import (
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"

	"github.com/serialspan/serialspan/configs"
	"github.com/serialspan/serialspan/mesh/problem"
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
		if !isProfileFile(dir, entry.Name()) {
			continue
		}

		path := filepath.Join(dir, entry.Name())
		fmt.Fprintln(hash, path)
		if info, err := os.Stat(path); err != nil || !info.Mode().IsRegular() {
			continue // opening a FIFO would block
		}
		if file, err := os.Open(path); err == nil {
			_, _ = io.Copy(hash, io.LimitReader(file, maxProfileFile+1))
			file.Close()
		}
	}

	hash.Sum(sum[:0])
	return sum
}

// isProfileFile reports whether a file in dir is read as profiles.
func isProfileFile(dir, name string) bool {
	if strings.HasPrefix(name, ".") {
		return false
	}
	return strings.HasSuffix(name, ".yaml") || (strings.HasSuffix(name, ".yml") && !isShadowed(dir, name))
}

// isShadowed reports whether name is NAME.yml and dir also contains NAME.yaml. In that case only
// NAME.yaml is read.
func isShadowed(dir, name string) bool {
	base, ok := strings.CutSuffix(name, ".yml")
	if !ok || strings.HasPrefix(name, ".") {
		return false
	}
	_, err := os.Lstat(filepath.Join(dir, base+".yaml"))
	return err == nil
}

// ProfilesProblems lists the files in devices.profiles_dir that look like profiles and are not read.
func (s *Settings) ProfilesProblems() []problem.Problem { return unreadProfiles(s.Current()) }

func unreadProfiles(config configs.Config) []problem.Problem {
	if config.Devices.ProfilesDir == "" {
		return nil
	}
	var all []problem.Problem
	entries, _ := os.ReadDir(config.Devices.ProfilesDir) // loadProfiles reports an error
	for _, entry := range entries {
		if name := entry.Name(); isShadowed(config.Devices.ProfilesDir, name) {
			all = append(all, problem.Problem{
				Code:   problem.ConfigProfileUnread,
				Object: config.Place("devices.profiles_dir"),
				Cause:  fmt.Sprintf("%q is ignored, because a .yaml file with the same name exists", name),
				Next:   "remove or rename one of them",
			})
		}
	}
	return all
}

// Check reads the profiles of a configuration, and returns the errors that can be found only with them.
func Check(config configs.Config) error {
	err := CheckStart(config)
	for _, unread := range unreadProfiles(config) {
		err = errors.Join(err, errors.New(unread.String()))
	}
	return err
}
