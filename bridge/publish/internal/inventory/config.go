package inventory

import (
	"log/slog"
	"time"

	"github.com/serialspan/serialspan/bridge/profile"
	"github.com/serialspan/serialspan/bridge/publish/internal/access"
)

// Config configures an inventory. Each field without a comment has the same meaning as in publish.Config:
// NodeName, Hold, OnlyKnown, OnlyAsked, Names, NameRecords, ChoicesLost, Restrictions, RestrictionsLost, TTYRules,
// TTYRulesLost and Logger. There are no defaults.
type Config struct {
	// Policy is the first policy, with the saved choices.
	Policy profile.Policy
	// Host answers the questions about the host's ports.
	Host Host

	NodeName  string
	Hold      time.Duration
	OnlyKnown bool
	OnlyAsked bool
	Logger    *slog.Logger

	Names            []Named
	NameRecords      NameRecords
	ChoicesLost      bool
	Restrictions     []access.Restriction
	RestrictionsLost bool
	TTYRules         access.TTYRules
	TTYRulesLost     bool
}

// Host holds the functions that read the state of the host.
type Host struct {
	// Exists reports whether a path is a tty now.
	Exists func(path string) bool
	// Look checks whether the port at a path could be opened, without opening it.
	Look func(path string) error
	// WhyUnusable returns why no agent can use a port, and what to do about it. why is empty if the port is usable.
	WhyUnusable func(profile.Candidate) (why, next string)
}
