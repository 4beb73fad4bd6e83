package agent

import (
	"log/slog"
	"slices"

	"github.com/serialspan/serialspan/bridge/profile"
	"github.com/serialspan/serialspan/cmd/serialspan/internal/agent/statefile"
)

const (
	// choicesFile has the ports that were published and unpublished by command, without their profile.Options.
	choicesFile = "published.json"
	// optionsFile has the same choices with their profile.Options, once there are any. Version 0.2.0 would drop
	// the options from choicesFile when it writes that.
	optionsFile = "published-options.json"
)

// savedOptions is the content of optionsFile. Later versions only add keys.
type savedOptions struct {
	Version int              `json:"version"`
	Choices []profile.Choice `json:"choices"`
}

// choiceFiles keep what "serialspan publish" and "serialspan unpublish" have decided. choicesFile alone says which
// choices there are, since 0.2.0 may have changed it.
type choiceFiles struct {
	plain   *statefile.File[[]profile.Choice]
	options *statefile.File[savedOptions]
}

func openChoiceFiles(dir string, log *slog.Logger) choiceFiles {
	return choiceFiles{
		plain:   statefile.Open[[]profile.Choice](dir, choicesFile, "devices published by command are no longer published", log),
		options: statefile.Open[savedOptions](dir, optionsFile, "devices published by command keep only their name, kind and line", log),
	}
}

// get returns the choices with their options.
func (f choiceFiles) get() []profile.Choice {
	all, saved := slices.Clone(f.plain.Get()), f.options.Get().Choices
	for i, c := range all {
		at := slices.IndexFunc(saved, func(s profile.Choice) bool { return s.Match == c.Match })
		if at < 0 { // 0.2.0 has followed the stick to another USB port
			at = slices.IndexFunc(saved, func(s profile.Choice) bool {
				hasLeft := !slices.ContainsFunc(all, func(other profile.Choice) bool { return other.Match == s.Match })
				s.Match.Port, s.Options = c.Match.Port, c.Options
				return hasLeft && s == c
			})
		}
		if at >= 0 && !c.Unpublished {
			all[i].Options = saved[at].Options
		}
	}
	return all
}

// put writes the choices at once. The status reports an error.
func (f choiceFiles) put(all []profile.Choice) {
	plain := slices.Clone(all)
	for i := range plain {
		plain[i].Options = profile.Options{}
	}
	if !slices.Equal(plain, all) || f.options.Get().Version != 0 {
		_ = f.options.Put(savedOptions{Version: 1, Choices: all}) // first, so that a power cut leaves no new choice without its options
	}
	_ = f.plain.Put(plain)
}
