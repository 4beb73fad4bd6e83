package settings

import (
	"cmp"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"reflect"
	"slices"
	"strings"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/bridge/profile"
	"github.com/serialspan/serialspan/cmd/serialspan/internal/agent/state"
	"github.com/serialspan/serialspan/configs"
	"github.com/serialspan/serialspan/mesh/problem"
	"github.com/serialspan/serialspan/mesh/spelling"
	"github.com/serialspan/serialspan/registry/naming"
)

const (
	declaredFile = "declared.json"
	declaredLoss = "the agent publishes only what its configuration lists, until it receives its declared devices again"
	// awaitVariable makes a host without state wait for its declarations before it publishes known sticks.
	awaitVariable = "SERIALSPAN_AWAIT_DECLARED"
)

// savedDeclared is the content of declaredFile. A host that has never had or awaited a declaration has no such file.
type savedDeclared struct {
	Version    int                  `json:"version"`            // always 1 in the file, so 0 means that there is no file
	IsAwaiting bool                 `json:"awaiting,omitempty"` // the host started with awaitVariable, and has received no list yet
	IsLost     bool                 `json:"lost,omitempty"`     // the file was damaged, and no list has arrived since
	Devices    []client.Declaration `json:"devices,omitempty"`  // the last valid version of each
	Withheld   []profile.Match      `json:"withheld,omitempty"` // ports whose restricted declaration is gone or invalid
	Replaced   []client.Replacement `json:"replaced,omitempty"`
}

// declarations holds the rules that a program keeps in the agent. They follow the configured rules, and behave like
// them. The zero value has none. The lock of Settings guards it.
type declarations struct {
	file    *state.File[savedDeclared]
	saved   savedDeclared     // the content of file
	invalid []problem.Problem // of the last list
	unused  []problem.Problem // of the saved rules that are not in force; set by addTo
}

// readAwaitVariable reports whether awaitVariable is true.
func readAwaitVariable() (bool, error) {
	isSet, ok := spelling.Bool(cmp.Or(strings.TrimSpace(os.Getenv(awaitVariable)), "false"))
	if !ok {
		return false, fmt.Errorf("read $%s: invalid value; use true or false", awaitVariable)
	}
	return isSet, nil
}

// openDeclarations reads declaredFile. isNew says that this host has never published a stick, so waiting takes no
// device away.
func openDeclarations(dir string, isNew bool, log *slog.Logger) declarations {
	file := state.Open[savedDeclared](dir, declaredFile, declaredLoss, log)
	mayAwait, _ := readAwaitVariable() // New has checked it

	saved := file.Get()
	switch {
	case file.WasLost():
		saved = savedDeclared{Version: 1, IsLost: true}
	case mayAwait && isNew && saved.Version == 0:
		saved = savedDeclared{Version: 1, IsAwaiting: true}
	case !mayAwait:
		saved.IsAwaiting = false
	}
	if !reflect.DeepEqual(saved, file.Get()) {
		_ = file.Put(saved) // the status reports a failed write
	}
	return declarations{file: file, saved: saved}
}

// declaredRule is a declaration in parsed form. If it is invalid, match holds as much as could be read.
type declaredRule struct {
	config       configs.Rule
	rule         profile.Rule
	match        profile.Match // zero for a gateway
	isRestricted bool
	problem      problem.Problem // zero if it is valid
}

// ruleReader parses declarations with the aliases and profiles that are in use.
type ruleReader struct {
	config   configs.Config
	profiles []profile.Profile
}

func (r ruleReader) read(d client.Declaration) declaredRule {
	written, err := r.config.DeclaredRule(d.Name, d.Source, d.Rule)
	result := declaredRule{config: written, match: written.Match, isRestricted: d.IsRestricted || written.Allow != nil}
	if err == nil {
		result.rule, err = r.config.BridgeRule(written)
		result.rule.IsDeclared = true
		result.isRestricted = d.IsRestricted || (result.rule.HasAllow() && result.rule.Access != profile.AccessAll)
		err = cmp.Or(err, result.rule.Check())
	}
	if p := result.rule.ProfileProblem(r.profiles); err == nil && !p.IsZero() {
		err = &configs.Problem{Key: d.Source + ".profile", Cause: p.Cause, Next: p.Next}
	}

	if err != nil {
		first, ok := errors.AsType[*configs.Problem](err)
		if !ok {
			first = &configs.Problem{Key: d.Source, Cause: err.Error()}
		}
		result.problem = invalidDeclaration(d, first.Key, first.Cause, cmp.Or(first.Next, "correct it"))
	}
	return result
}

func invalidDeclaration(d client.Declaration, key, cause, next string) problem.Problem {
	return problem.Problem{
		Code: problem.ConfigDeclaredInvalid, Object: naming.Printable(key), Device: naming.Printable(d.Name),
		Cause: naming.Printable(cause), Next: naming.Printable(next),
	}
}

// next returns what to store for a new list, and the list's problems. An invalid declaration keeps its last valid
// version, and does not affect the others.
//
// A port that a restricted declaration has matched is withheld, until a valid declaration has the same match.
func (saved savedDeclared) next(request client.DeclareRequest, reader ruleReader) (now savedDeclared, invalid []problem.Problem) {
	now.Version, now.Replaced = 1, append(now.Replaced, request.Replaced...)
	withheld := slices.Clone(saved.Withheld)
	withhold := func(r declaredRule) {
		if r.isRestricted && r.match != (profile.Match{}) && !slices.Contains(withheld, r.match) {
			withheld = append(withheld, r.match)
		}
	}

	previous := map[string]client.Declaration{}
	for _, d := range saved.Devices {
		previous[d.Name] = d
		withhold(reader.read(d))
	}

	inForce := map[profile.Match]bool{}
	for _, d := range request.Devices {
		r := reader.read(d)
		last, hasLast := previous[d.Name]
		switch {
		case r.problem.IsZero():
			now.Devices = append(now.Devices, d)
			inForce[r.match] = true
			continue
		case hasLast:
			last.IsRestricted = last.IsRestricted || r.isRestricted
			now.Devices = append(now.Devices, last)
			inForce[reader.read(last).match] = true
			r.problem.Next += " (its last valid version stays in use)"
		}
		withhold(r)
		invalid = append(invalid, r.problem)
	}

	now.Withheld = append(now.Withheld, slices.DeleteFunc(withheld, func(m profile.Match) bool { return inForce[m] })...)
	return now, invalid
}

// addTo returns the configuration and its policy with the declared rules.
func (d *declarations) addTo(config configs.Config, policy profile.Policy) (configs.Config, profile.Policy) {
	reader := ruleReader{config, policy.Profiles}
	policy, d.unused = policy.Clone(), nil
	withheld := slices.Clone(d.saved.Withheld)

	var rules []configs.Rule
	var sources []string
	firstWith := map[profile.Match]string{}
	for _, declaration := range d.saved.Devices {
		r := reader.read(declaration)
		if first, isTaken := firstWith[r.rule.Match]; isTaken && r.problem.IsZero() {
			cause := fmt.Sprintf("device %q already has this port or gateway", first)
			r.problem = invalidDeclaration(declaration, declaration.Source, cause, "remove one of them")
		}
		if !r.problem.IsZero() { // also if a profile or an alias has left the configuration
			d.unused = append(d.unused, r.problem)
			if r.isRestricted && r.match != (profile.Match{}) {
				withheld = append(withheld, r.match)
			}
			continue
		}
		firstWith[r.rule.Match] = declaration.Name
		rules, sources, policy.Rules = append(rules, r.config), append(sources, declaration.Source), append(policy.Rules, r.rule)
	}

	for _, m := range withheld {
		policy.Rules = append(policy.Rules, profile.Rule{Match: m, IsWithheld: true})
	}
	if d.isAwaiting() {
		policy.Publish = profile.PublishListed
	}
	return config.WithDeclared(rules, sources), policy
}

func (d *declarations) isAwaiting() bool { return d.saved.IsAwaiting || d.saved.IsLost }

func (d *declarations) problems() []problem.Problem {
	if !d.isAwaiting() {
		return slices.Concat(d.invalid, d.unused)
	}
	return []problem.Problem{{
		Code: problem.ConfigDeclaredAwaited, Object: "declared devices",
		Cause: "this host has not received them yet, so it publishes only what its configuration lists",
		Next:  "check the plugin's pod on this node, and the API server",
	}}
}

// OpenDeclared reads the stored declarations. isNew says that this host has never published a stick. Call it after
// OpenState.
func (s *Settings) OpenDeclared(dir string, isNew bool) state.AnyFile {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.declared = openDeclarations(dir, isNew, s.log)
	s.combine()
	return s.declared.file
}

// Declare stores and applies a complete list of declarations. It waits for the disk. If the write fails, the list
// still takes effect.
func (s *Settings) Declare(request client.DeclareRequest) (err error) {
	s.reloading.Lock() // also keeps config, policy and declared.saved from changing
	defer s.reloading.Unlock()

	before := s.declared.saved
	now, invalid := before.next(request, ruleReader{s.config, s.policy.Profiles})
	if before.Version != 0 || !reflect.DeepEqual(now, savedDeclared{Version: 1}) {
		if !reflect.DeepEqual(now, before) {
			err = s.declared.file.Put(now) // before it takes effect, so that a power cut lifts no restriction
		}
		before = now
	}

	s.mu.Lock()
	defer s.mu.Unlock()
	s.declared.saved, s.declared.invalid = before, invalid
	if s.combine() {
		s.options.OnPolicy(s.fullPolicy)
	}
	return err
}

// Replaced returns the reinstalled members of the last list. The caller must not change the slice.
func (s *Settings) Replaced() []client.Replacement {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.declared.saved.Replaced
}

// combine updates fullConfig and fullPolicy, and reports whether the policy has changed. The caller holds mu.
func (s *Settings) combine() bool {
	config, policy := s.declared.addTo(s.config, s.policy)
	if s.isLocked {
		policy = locked(policy)
	}
	hasChanged := !reflect.DeepEqual(policy, s.fullPolicy)
	s.fullConfig, s.fullPolicy = config, policy
	return hasChanged
}
