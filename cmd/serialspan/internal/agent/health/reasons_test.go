package health

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"log/slog"
	"net"
	"os"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/bridge/line"
	"github.com/serialspan/serialspan/bridge/publish"
	"github.com/serialspan/serialspan/bridge/session"
	"github.com/serialspan/serialspan/bridge/use"
	"github.com/serialspan/serialspan/cmd/serialspan/internal/agent/consumer/resolver"
	"github.com/serialspan/serialspan/cmd/serialspan/internal/agent/consumer/waits"
	"github.com/serialspan/serialspan/cmd/serialspan/internal/cli/view"
	"github.com/serialspan/serialspan/mesh/identity"
	"github.com/serialspan/serialspan/mesh/problem"
	"github.com/serialspan/serialspan/registry"
)

var update = flag.Bool("update", false, "rewrite testdata/reasons.golden")

var shed = identity.NodeID{1}

// failures returns an error for each reason why a program can have no device.
func failures() []error {
	var all []error
	for code := session.CodeNormal; code <= session.CodeOccupied+1; code++ {
		all = append(all, &session.CloseError{Code: code}, &session.CloseError{Code: code, Text: "some words", Device: "lock", Remote: true})
	}
	for _, text := range []string{
		"", "unplugged", "unplugged, its session is held", "read /dev/ttyNONE0: the device is gone", publish.DetailConsole,
		"no route to the gateway; check the network", "open /srv/a; b/tty: permission denied",
	} {
		away := &registry.AwayError{Query: "lock", Device: stick("shed", text, true)}
		all = append(all, &session.CloseError{Code: session.CodeGone, Text: text}, &use.AwayError{Device: "lock", Text: text}, &use.TargetError{Err: away})
	}
	for _, err := range lookupFailures("lock", "shed") {
		all = append(all, &use.TargetError{Err: err})
	}

	return append(all,
		&session.CloseError{Code: session.CodeKicked, Text: "taken by attic"},
		&session.CloseError{Code: session.CodeBusy, Text: "held by attic"},
		&session.CloseError{Code: session.CodeRefused, Text: "attic is not allowed; add it to allow"},
		fmt.Errorf("%w: %w", use.ErrTurnLost, &session.CloseError{Code: session.CodeBusy, Text: "held by attic"}),
		&use.TargetError{Err: client.Errorf(client.NotFound, "look again", "no such device")},
		&use.TargetError{Err: context.DeadlineExceeded},
		client.Errorf(client.Refused, "ask root", "not allowed"), client.Invalid, line.ErrNoSignals, net.ErrClosed,
		use.ErrNoAnswer, use.ErrTurnLost, use.ErrStickRestarted, session.ErrSilent, session.ErrProtocol, session.CodeGone, session.CodeBusy,
		waits.ErrBroken, waits.ErrStuck, waits.ErrTailStuck,
	)
}

func stick(host, detail string, isAlive bool) registry.Status {
	return registry.Status{Owner: shed, OwnerName: host, OwnerAlive: isAlive, Device: registry.Device{Name: "lock", Detail: detail}}
}

func lookupFailures(name, host string) []error {
	offline, online := stick(host, "", false), stick(host, "", true)
	return []error{
		&registry.NotFoundError{Query: name, Nearest: []string{name + "2"}},
		&registry.NotFoundError{Query: name, Node: host},
		&registry.AmbiguousError{Query: name, Sticks: 3, Candidates: []string{name + "@a", name + "@b"}, Offline: []string{name + "@b"}},
		&registry.ChangedError{Query: name, OpenedAt: host, Now: []string{name + "@a"}, Devices: []registry.Status{online}},
		&registry.ChangedError{Query: name, OpenedAt: host, Now: []string{name + "@a", name + "@b"}},
		&registry.ChangedError{Query: "role=" + name, OpenedAt: host, Now: []string{name + "@a"}, Devices: []registry.Status{online}},
		&registry.ChangedError{Query: "role=" + name, OpenedAt: host, Now: []string{name + "@a", name + "@b"}},
		&registry.AwayError{Query: name, Device: online, Substitute: name},
		&registry.AwayError{Query: name, Device: offline},
		&registry.AwayError{Query: name, Device: offline, Online: []registry.Status{online}},
		&registry.AwayError{Query: name, Device: offline, Online: []registry.Status{stick("attic", "", true)}},
		&resolver.EarlyError{Query: name, Err: &registry.NotFoundError{Query: name}},
		&resolver.EarlyError{Query: name, IsUsed: true, Err: &registry.NotFoundError{Query: name}},
		&resolver.RenamedError{Query: name, Node: host, Now: "door", Err: &registry.NotFoundError{Query: name}},
		&resolver.RenamedError{Query: name, Node: host, Now: "door", Err: &registry.ChangedError{Query: name}},
	}
}

// noProgram is a sink that discards everything.
type noProgram struct{}

func (noProgram) Write(p []byte) (int, error)            { return len(p), nil }
func (noProgram) TryWrite(p []byte) (int, error)         { return len(p), nil }
func (noProgram) SetWriteDeadline(time.Time) error       { return nil }
func (noProgram) Apply(context.Context, session.Control) {}
func (noProgram) Purge(uint64)                           {}

// eventOf returns the last event of a use whose attempts fail with err. path is the device's port.
func eventOf(t *testing.T, err error, path string) (text string) {
	synctest.Test(t, func(t *testing.T) {
		config := use.Config{
			Resolve: func(context.Context, string) (use.Target, error) {
				return use.Target{Owner: shed, Node: "shed", Device: "lock", Stick: registry.Hardware{Path: path}}, nil
			},
			Watch:  func() (<-chan struct{}, func()) { return nil, func() {} },
			Dial:   func(context.Context, identity.NodeID) (net.Conn, error) { return nil, err },
			Report: func(i use.Incident) { text = i.Text },
			Hold:   5 * time.Second,
			Window: 1 << 16,
		}
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()

		var running sync.WaitGroup
		u := use.New(&config, slog.New(slog.DiscardHandler), noProgram{}, use.NewMemory(session.TakeNormal), use.Options{Device: "lock"})
		u.Start(ctx, &running, func(error) {})
		running.Wait()
	})
	return text
}

func statusOf(err error, facts waitFacts) problem.Problem {
	if lookup, ok := errors.AsType[*use.TargetError](err); ok {
		return resolver.Problem(lookup.Err, identity.NodeID{})
	}
	return causeOf(waits.Wait{Key: waits.Key{Device: "lock"}, Cause: err}, facts)
}

// The golden file shows how events, the API, commands and the status word each failure. A line is repeated for each
// circumstance that changes it.
func TestWordingOfReasons(t *testing.T) {
	var got strings.Builder
	for _, err := range failures() {
		api, command := client.AsError(err), client.AsError(view.Reason("lock", err))
		lines := []string{
			fmt.Sprintf("%T %q", err, err),
			"event:   " + eventOf(t, err, "/dev/ttyNONE0"),
			"event:   " + eventOf(t, err, "tcp://192.0.2.1:6638"),
			fmt.Sprintf("api:     %s [%s] [%s]", api.Code, api.Text, api.Next),
			fmt.Sprintf("command: %s [%s] [%s]", command.Code, command.Text, command.Next),
		}
		for _, facts := range []waitFacts{
			{node: "shed"},
			{node: "shed", holder: "a console", awayDetail: "it has overheated", narrow: problem.Problem{Code: problem.PathNarrow, Cause: "narrow"}},
			{node: "shed", device: registry.Device{Kind: "zwave", State: registry.StateInUse, Detail: "port /dev/ttyNONE0 is in use by tio"}},
		} {
			p := statusOf(err, facts)
			text := fmt.Sprintf("status:  %s [%s] [%s] %q %v", p.Code, p.Cause, p.Next, p.Subject, p.Actions)
			if !slices.Contains(lines, text) {
				lines = append(lines, text)
			}
		}
		fmt.Fprintln(&got, strings.Join(slices.Compact(lines), "\n\t"))
	}

	const file = "testdata/reasons.golden"
	if *update {
		if err := os.WriteFile(file, []byte(got.String()), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	want, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	if got.String() != string(want) {
		t.Errorf("the wording differs from %s; run this test with -update, and review the difference", file)
	}
}

// Separators and quotes in a name, a path or an owner's text must not move the boundary between cause and advice. So
// the result must be that for a plain word, with the word replaced.
func TestOddTextKeepsCauseAndAdviceApart(t *testing.T) {
	const plain = "/PLAIN WORD"
	translate := func(word string) (all []problem.Problem) {
		errs := []error{&use.AwayError{Device: word, Text: "open " + word}, use.ErrNoAnswer, waits.ErrBroken, waits.ErrStuck, waits.ErrTailStuck}
		for _, text := range []string{"open " + word + ": denied", fmt.Sprintf("open %q: denied; check %[1]q", word)} {
			for code := session.CodeNormal; code <= session.CodeOccupied; code++ {
				errs = append(errs, &session.CloseError{Code: code, Device: word, Text: text})
			}
			all = append(all, resolver.Problem(&registry.AwayError{Query: word, Device: stick(word, text, true)}, shed))
		}
		for _, err := range errs {
			api, command := client.AsError(err), client.AsError(view.Reason(word, err))
			all = append(all,
				causeOf(waits.Wait{Key: waits.Key{Consumer: waits.Attachment(word), Device: word}, Cause: err}, waitFacts{node: word}),
				problem.Problem{Cause: api.Text, Next: api.Next},
				problem.Problem{Cause: command.Text, Next: command.Next},
				problem.Problem{Cause: eventOf(t, err, word)},
			)
		}
		for _, err := range lookupFailures(word, word) {
			all = append(all, resolver.Problem(err, shed))
		}
		return all
	}

	want := translate(plain)
	unquote := strings.NewReplacer(`\"`, `"`, `'\''`, `'`).Replace
	for _, odd := range []string{`/srv/a; b/tty`, `/srv/"a; b/tty`, `/srv/'a; b/"c; d"/it's`} {
		restore := func(text string) string { return strings.ReplaceAll(unquote(text), odd, plain) }
		for i, got := range translate(odd) {
			if restore(got.Cause) != want[i].Cause || restore(got.Next) != want[i].Next {
				t.Errorf("with %s: got [%s] [%s], want the form [%s] [%s]", odd, got.Cause, got.Next, want[i].Cause, want[i].Next)
			}
		}
	}
}
