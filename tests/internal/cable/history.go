package cable

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
)

// Step is a call made by the program, or an external event.
type Step struct{ Verb, Argument string }

// Burst is a sequence of steps that run back to back.
type Burst []Step

// History is a sequence of bursts. Each starts once the previous one has taken full effect.
type History []Burst

// NewHistory parses the text form of a history. It does not validate the verbs.
func NewHistory(text string) (h History) {
	for burst := range strings.SplitSeq(text, ";") {
		var b Burst
		for step := range strings.SplitSeq(burst, ",") {
			if verb, argument, _ := strings.Cut(strings.TrimSpace(step), " "); verb != "" {
				b = append(b, Step{verb, argument})
			}
		}
		if b != nil {
			h = append(h, b)
		}
	}
	return h
}

// String returns the text form.
func (s Step) String() string { return strings.TrimSpace(s.Verb + " " + s.Argument) }

// String returns the text form.
func (b Burst) String() string { return join(b, ", ") }

// String returns the text form.
func (h History) String() string { return join(h, "; ") }

func join[T fmt.Stringer](all []T, separator string) string {
	texts := make([]string, len(all))
	for i, one := range all {
		texts[i] = one.String()
	}
	return strings.Join(texts, separator)
}

// IsCall reports whether the step is a call made by the program, rather than an external event.
func (s Step) IsCall() bool {
	return !slices.Contains([]string{"root", "start", "say", "dcd", "other", "restart", "kill", "replug", "outage", "blackout"}, s.Verb)
}

// Calls returns the burst without its external events.
func (b Burst) Calls() Burst {
	return slices.DeleteFunc(slices.Clone(b), func(s Step) bool { return !s.IsCall() })
}

// Has reports whether a step has this verb.
func (h History) Has(verb string) bool {
	return slices.ContainsFunc(slices.Concat(h...), func(s Step) bool { return s.Verb == verb })
}

// Histories are generated from these fragments, called phrases. LINE, RATE and LEVEL are replaced with random
// values, and each write and say is given a letter. A phrase starts and ends with the port open. It is followed by
// a write, whose arrival shows that earlier calls with no visible effect have been processed.
var (
	calls = []string{
		"set LINE", "set LINE, write", "write, drain, set LINE", "flush, set LINE, write", "flush, write, drain, set LINE",
		"write, set LINE, write", "set LINE, write, drain, set LINE", "speed RATE", "speed 0; set LINE",
		"write, write, drain", "write, drain, flush, write", "say; read", "say; poll; flush, write; say; read",
		"dtr LEVEL", "rts LEVEL", "dtr off, rts off", "rts on, write, drain, rts off", "dtr off, dtr on, write",
		"break", "write, break, write",
		"open; write; close", "lock; open; write; close; open", "lock; close; open", "lock; exit; open",
		"close; open", "exit; open", "write, close; open, set LINE, write", "write, exit; open, write",
		"close; open, write, close; open", "close, open, write",
	}
	carrier  = []string{"dcd off; write; dcd on", "clocal off; write; dcd off; dcd on"}
	restarts = []string{
		"restart owner; say; read", "kill owner; say; read", "restart consumer", "kill consumer", "replug",
		"dtr off, rts LEVEL, write; restart owner; say; read", "speed 0; kill owner; set LINE", "rts off, write; replug",
		"lock; restart consumer", "lock; kill consumer", "close; restart owner; open", "close; restart consumer; open",
		"outage 500ms, write, drain", "outage 3s, set LINE, write, dtr LEVEL, write",
	}
	others = []string{"other LINE", "other LINE; write; set LINE", "other LINE; dtr LEVEL, write, drain"}

	// A CP2102N rounds 57600, 115200, 74880 and 921600, and can't do 110 and 4000000.
	speeds   = []string{"300", "1200", "9600", "19200", "57600", "115200", "74880", "250000", "921600"}
	rates    = slices.Concat(speeds, []string{"110", "4000000", "110", "4000000"})
	framings = []string{"n81", "n81", "n82", "e81", "e71", "o72"}
)

// phrases is the number of phrases in a generated history.
const phrases = 16

// Generate returns a random history for a seed. Any eight consecutive seeds cover every kind of disturbance. A
// second consumer needs a shared device, and a blackout needs a short hold, so those get separate histories.
func Generate(seed uint64) History {
	g := newGenerator(seed)
	if g.random.IntN(2) == 0 {
		g.add("root")
	}
	disturbances, every := restarts, 4
	switch seed % 8 {
	case 0:
		disturbances, every = []string{"blackout"}, phrases
	case 1:
		disturbances = others
	case 2:
		disturbances = carrier
	}
	return g.finish(disturbances, every)
}

// GenerateCalls returns a history without disturbances. It also omits B0, which the cp210x driver in Linux 6.1
// does not support.
func GenerateCalls(seed uint64) History {
	return slices.DeleteFunc(newGenerator(seed).finish(calls, phrases), func(b Burst) bool { return b[0] == Step{"speed", "0"} })
}

type generator struct {
	seed    uint64
	random  *rand.Rand
	history History
	letters int
}

func newGenerator(seed uint64) *generator {
	return &generator{seed: seed, random: rand.New(rand.NewPCG(seed, 0))}
}

// finish builds the history, with one disturbance per `every` phrases. Disturbances are chosen round-robin, so
// that a few seeds cover them all.
func (g *generator) finish(disturbances []string, every int) History {
	g.add("open; write")
	for i := range phrases {
		phrase := g.pick(calls)
		if i%every == every/2 {
			phrase = disturbances[(g.seed*4+uint64(i/every))%uint64(len(disturbances))]
		}
		g.add(phrase + "; write")
	}
	g.add("exit")
	return g.history
}

func (g *generator) pick(from []string) string { return from[g.random.IntN(len(from))] }

func (g *generator) add(text string) {
	for _, b := range NewHistory(text) {
		for i := range b {
			switch s := &b[i]; {
			case s.Verb == "write", s.Verb == "say":
				s.Argument = string(rune('a' + g.letters%26))
				g.letters++
			case s.Argument == "LINE":
				s.Argument = g.pick(speeds) + g.pick(framings)
			case s.Argument == "RATE":
				s.Argument = g.pick(rates)
			case s.Argument == "LEVEL":
				s.Argument = g.pick([]string{"on", "off"})
			}
		}
		g.history = append(g.history, b)
	}
}
