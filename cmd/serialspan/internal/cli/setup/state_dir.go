package setup

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
)

// shouldAvoidStateDir reports whether a new configuration in configDir should keep the state next to itself,
// because only that survives a reboot. A stateDir that may hold an identity is never given up.
func shouldAvoidStateDir(stateDir, configDir string, isOnTmpfs func(string) bool) bool {
	if os.Getenv("SERIALSPAN_NODE_STATE_DIR") != "" {
		return false // the variable overrides the file
	}
	if !isOnTmpfs(stateDir) || isOnTmpfs(configDir) {
		return false
	}

	_, err := os.Lstat(filepath.Join(stateDir, "identity"))
	return errors.Is(err, fs.ErrNotExist)
}
