package settings

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/serialspan/serialspan/cmd/serialspan/internal/agent/state"
	"github.com/serialspan/serialspan/configs"
)

// WouldLock predicts whether OpenState locks the devices, given a configuration whose file is empty. It changes
// nothing. State that it cannot read counts as a restriction.
func WouldLock(config configs.Config, hadRestrictingRule bool) bool {
	path := filepath.Join(config.Node.StateDir, accessFile)
	saved, isDamaged := state.Peek[savedAccess](path)
	if _, err := os.Stat(path); isDamaged || errors.Is(err, fs.ErrPermission) {
		return true
	}
	hasLostRules := hadRestrictingRule && len(config.Devices.Rules) == 0 && saved.Version == 0
	return saved.Restricted || hasLostRules || isRestrictedBeside(config.File)
}
