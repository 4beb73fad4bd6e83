package settings

import (
	"log/slog"
	"slices"
	"strings"

	"github.com/serialspan/serialspan/bridge/profile"
	"github.com/serialspan/serialspan/cmd/serialspan/internal/agent/state"
	"github.com/serialspan/serialspan/configs"
)

const (
	defaultAllowVariable = "SERIALSPAN_DEVICES_DEFAULT_ALLOW"
	// defaultAllowFile is separate from markFile, because 0.7.0 would drop a new key from that file.
	defaultAllowFile = "default-allow.json"
	defaultAllowLoss = "the agent cannot tell whether " + defaultAllowVariable + " has changed"
)

// savedDefaultAllow is the content of defaultAllowFile.
type savedDefaultAllow struct {
	Version int    `json:"version"` // always 1 in the file
	Value   string `json:"value"`   // a result of defaultAllowValue
}

// defaultAllowRecord stores the value that defaultAllowVariable had while a configuration file restricted
// access. Setting the variable is how a user chooses to run without that file. A value that was already set
// is not such a choice, so it must not unlock the devices when the file is lost.
type defaultAllowRecord struct {
	file *state.File[savedDefaultAllow]
}

// openDefaultAllowRecord reads the record. If it is damaged, the present value counts as unchanged.
func openDefaultAllowRecord(dir, present string, log *slog.Logger) defaultAllowRecord {
	r := defaultAllowRecord{state.Open[savedDefaultAllow](dir, defaultAllowFile, defaultAllowLoss, log)}
	if r.file.WasLost() {
		r.put(present)
	}
	return r
}

// put stores a value, and waits for the disk. A host that never sets the variable gets no file.
func (r defaultAllowRecord) put(value string) {
	if value != r.value() {
		_ = r.file.Put(savedDefaultAllow{Version: 1, Value: value}) // the status reports a failed write
	}
}

// value returns the stored value, or "" if there is none.
func (r defaultAllowRecord) value() string { return r.file.Get().Value }

// defaultAllowValue returns the value of defaultAllowVariable as "all", "none" or sorted NodeIDs, so that a
// different spelling does not count as a change. It returns "" if the variable is empty or not set. The flag
// --set counts as the variable. policy is that of config, and must not be locked.
func defaultAllowValue(config configs.Config, policy profile.Policy) string {
	isFromFile := config.File != "" && strings.HasPrefix(config.At["devices.default_allow"], config.File)
	switch {
	case isFromFile, len(config.Devices.DefaultAllow) == 0:
		return ""
	case policy.DefaultAccess == profile.AccessAll:
		return "all"
	case len(policy.DefaultAllow) == 0:
		return "none"
	}

	var ids []string
	for _, id := range policy.DefaultAllow {
		ids = append(ids, id.String())
	}
	slices.Sort(ids)
	return strings.Join(slices.Compact(ids), ",")
}
