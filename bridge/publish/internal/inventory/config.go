package inventory

import (
	"log/slog"
	"time"

	"github.com/serialspan/serialspan/bridge/profile"
	"github.com/serialspan/serialspan/bridge/publish/internal/access"
	"github.com/serialspan/serialspan/bridge/publish/internal/wording"
)

// Config configures an inventory. Each field without a comment has the same meaning as in publish.Config:
// NodeName, Hold, OnlyKnown, OnlyAsked, Names, NameRecords, ChoicesLost, Restrictions, RestrictionsLost, TTYRules,
// TTYRulesLost and Logger. There are no defaults.
type Config struct {
	// Policy is the first policy, with the saved choices.
	Policy profile.Policy
	// Adapters is ruleset.Set.Adapters until the first listing. Default: none.
	Adapters map[string]profile.Candidate
	// Host answers the questions about the host's ports.
	Host wording.Host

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
