package publish

import (
	"context"
	"slices"
	"strings"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/bridge/profile"
	"github.com/serialspan/serialspan/registry/naming"
)

// command is one publish or unpublish command.
type command struct {
	profile.Choice
	cleared []string // keys of the earlier options that it removes
}

// names reports whether the command sets or clears a key.
func (c command) names(key string) bool {
	return slices.Contains(c.cleared, key) || valuesOf(c.Over(profile.Rule{}))[key] != ""
}

// over returns the port's earlier choice, changed by the command.
func (c command) over(earlier profile.Choice) profile.Choice {
	for _, key := range c.cleared {
		earlier, _ = earlier.Without(key)
	}
	return c.Or(earlier)
}

// PublishWithout is like Publish for a port that is already published, but also removes the option that an earlier
// call has set for a key; see profile.Choice.Without. The choice must have no name.
func (p *Publisher) PublishWithout(ctx context.Context, port string, choice profile.Choice, key string) (client.SerialPort, error) {
	return p.decide(ctx, port, command{Choice: choice, cleared: []string{key}})
}

// clearOptions carries out a command that clears options of the port c. others holds the choices for all other ports.
func (v *inventory) clearOptions(c profile.Candidate, given command, others []profile.Choice) error {
	if s := v.sticks[v.keyOf(c)]; s == nil || !s.isPublished {
		return client.Errorf(client.NotFound, "to publish it, run: serialspan publish "+naming.ShellWord(c.Path),
			"publish %s: --clear: the port is not published, so it has no options", c.Path)
	}

	choice := given.over(v.chosenSettings(c))
	p := v.checkChoice(c, choice)
	if isNeededByEarlierOption := valuesOf(choice.Over(profile.Rule{}))[p.Object] != "" && !given.names(p.Object); isNeededByEarlierOption {
		flag := strings.ReplaceAll(p.Object, "_", "-")
		return client.Errorf(client.Invalid, "first run: serialspan publish "+naming.ShellWord(c.Path)+" --clear "+flag,
			"publish %s: --clear would leave --%s: %s", c.Path, flag, p.Cause)
	}
	if err := v.refuseChoice(c, choice); err != nil {
		return err
	}

	if hasSettings := (profile.Choice{}).Or(choice) != (profile.Choice{}); hasSettings || v.choiceOf(c) >= 0 {
		v.policy.Choices = append(others, choice)
	}
	return nil
}

// clearedValue returns the value that the command has removed from the earlier choices for a port, or "" if there is none.
func (c command) clearedValue(earlier []profile.Choice, port profile.Candidate) string {
	at := slices.IndexFunc(earlier, func(o profile.Choice) bool { return o.Match.Matches(port) })
	if at < 0 || len(c.cleared) == 0 {
		return ""
	}
	return valuesOf(earlier[at].Over(profile.Rule{}))[c.cleared[0]]
}
