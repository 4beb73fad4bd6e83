package settings

import (
	"path/filepath"
	"slices"

	"github.com/serialspan/serialspan/bridge/profile"
	"github.com/serialspan/serialspan/cmd/serialspan/internal/agent/state"
	"github.com/serialspan/serialspan/configs"
	"github.com/serialspan/serialspan/mesh/problem"
)

// An empty configuration file is valid, and opens all devices to every member. But a file also becomes empty by
// accident: during "render | tee FILE", or when it is saved on a full disk. So a running agent rejects a file that
// has become empty. An agent that starts with one is locked if the last valid file restricted access.

const (
	accessFile = "access.json"
	accessLoss = "the agent cannot tell whether the last valid configuration restricted access"
	// nextEmpty is the next step for a user whose file is empty.
	nextEmpty = "restore it, or put {} in it to use the defaults, which let every member open the devices"
)

// savedAccess is the content of accessFile. A host that has never restricted access has no such file.
type savedAccess struct {
	Version    int  `json:"version"`    // 1; 0: there is no file
	Restricted bool `json:"restricted"` // by the last valid configuration file that was not empty
}

// OpenState opens accessFile, and locks the devices if necessary. Call it before Policy and Reload.
// hadRestrictingRule says that the last run had a rule that restricted access. State from 0.4.0 shows only that.
func (s *Settings) OpenState(dir string, hadRestrictingRule bool) state.AnyFile {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.access = state.Open[savedAccess](dir, accessFile, accessLoss, s.log)
	if !s.config.IsFileEmpty() {
		s.recordAccess(s.config, s.policy)
		return s.access
	}
	hasLostRules := hadRestrictingRule && len(s.policy.Rules) == 0 // otherwise they come from the environment
	if hasLostRules && s.access.Get().Version == 0 || s.access.WasLost() {
		_ = s.access.Put(savedAccess{Version: 1, Restricted: true}) // the next start can see neither; status reports a failed write
	}
	s.isLocked = s.access.Get().Restricted || isRestrictedBeside(s.config.File)
	if s.isLocked {
		s.policy = locked(s.policy)
		s.log.Error("configuration file is empty, nobody may open this host's devices", "path", s.config.File)
	}
	return s.access
}

// isRestrictedBeside reads accessFile in the state directory that "init --dir" puts beside the configuration file.
// An empty file has lost node.state_dir too, so the agent is running in a different directory.
func isRestrictedBeside(configFile string) bool {
	saved, isDamaged := state.Peek[savedAccess](filepath.Join(filepath.Dir(configFile), "state", accessFile))
	return isDamaged || saved.Restricted
}

// recordAccess stores whether a valid configuration, whose file is not empty, restricts access. It waits for the disk.
func (s *Settings) recordAccess(config configs.Config, policy profile.Policy) {
	if config.File == "" {
		return
	}
	// An empty list counts, because it can mean nobody.
	restricts := func(r profile.Rule) bool { return r.HasAllow() && r.Access != profile.AccessAll }
	isRestricted := config.Cluster.Admission == "allowlist" || slices.ContainsFunc(policy.Rules, restricts) ||
		restricts(profile.Rule{Allow: policy.DefaultAllow, Access: policy.DefaultAccess})
	if isRestricted != s.access.Get().Restricted {
		_ = s.access.Put(savedAccess{Version: 1, Restricted: isRestricted}) // status reports a failed write
	}
}

// lockProblem says why the devices are locked, given the configuration in use.
func lockProblem(config configs.Config) problem.Problem {
	if config.IsFileEmpty() {
		return problem.New(problem.ConfigEmpty, config.File,
			"the file is empty, and the last valid one restricted access, so nobody may open this host's devices; "+nextEmpty)
	}
	return problem.New(problem.ConfigEmpty, config.File,
		"hosts outside the allowlist could join while the file was empty, so nobody may open this host's devices; restart the agent")
}

// locked returns the policy with access for nobody.
func locked(policy profile.Policy) profile.Policy {
	policy = policy.Clone()
	policy.RulesLost = true
	policy.DefaultAllow, policy.DefaultAccess = nil, profile.AccessOnly
	for i := range policy.Rules {
		r := &policy.Rules[i]
		r.AllowRead, r.AllMayRead = nil, false
		if r.IsRestricted() || r.Access == profile.AccessAll { // the others use the default
			r.Allow, r.Access = nil, profile.AccessOnly
		}
	}
	return policy
}
