package settings

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/serialspan/serialspan/cmd/serialspan/internal/agent/state"
	"github.com/serialspan/serialspan/configs"
	"github.com/serialspan/serialspan/mesh/system"
)

// WouldLock predicts whether OpenState locks the devices, given a configuration whose file is empty. It changes
// nothing. Damaged state counts as a restriction. So does unreadable state, if it belongs to this configuration.
func WouldLock(config configs.Config, hadRestrictingRule bool) bool {
	if IsStateUnreadable(config) {
		return ownsStateDir(config) || isRestrictedBeside(config.File)
	}
	saved, isDamaged := state.Peek[savedAccess](filepath.Join(config.Node.StateDir, accessFile))
	if isDamaged {
		return true
	}
	hasLostRules := hadRestrictingRule && len(config.Devices.Rules) == 0 && saved.Version == 0
	return saved.Restricted || hasLostRules || isRestrictedBeside(config.File)
}

// IsStateUnreadable reports whether this user lacks the permission to read accessFile.
func IsStateUnreadable(config configs.Config) bool {
	f, err := os.Open(filepath.Join(config.Node.StateDir, accessFile))
	if err == nil {
		_ = f.Close()
	}
	return errors.Is(err, fs.ErrPermission)
}

// ownsStateDir reports whether an empty file is the service's configuration, or was given its state directory
// explicitly. Any other empty file points to the service's state directory only because that is the default.
func ownsStateDir(config configs.Config) bool {
	file, _ := os.Stat(config.File) // SameFile is false after an error
	service, _ := os.Stat(configs.OrYML(filepath.Join(system.ConfigDir(), configs.FileName)))
	return os.SameFile(file, service) || os.Getenv("SERIALSPAN_NODE_STATE_DIR") != ""
}
