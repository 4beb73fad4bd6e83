package publish

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"net"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"time"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/bridge/internal/chans"
	"github.com/serialspan/serialspan/bridge/internal/device"
	"github.com/serialspan/serialspan/bridge/internal/port"
	"github.com/serialspan/serialspan/bridge/profile"
	"github.com/serialspan/serialspan/mesh/problem"
	"github.com/serialspan/serialspan/mesh/spelling"
	"github.com/serialspan/serialspan/registry"
	"github.com/serialspan/serialspan/registry/naming"
)

// Ports lists the serial ports of this host, published or not. Those on USB come first. It opens none of them.
func (p *Publisher) Ports() []client.SerialPort {
	here, _ := p.ports()
	if p.system != nil {
		here = append(here, p.system.withoutTTY()...)
		sortPorts(here)
	}
	return here
}

// ports returns the ports that are plugged in, and those that are unplugged.
func (p *Publisher) ports() (here, away []client.SerialPort) {
	p.mu.Lock()
	here, away = p.inventory.ports()
	devices := maps.Clone(p.devices)
	p.mu.Unlock()
	for _, all := range [][]client.SerialPort{here, away} {
		for i := range all {
			p.inspect(&all[i], devices[all[i].Device])
		}
	}
	return here, away
}

// inspect fills in who uses a port, and why the port cannot be used. d is the port's device, or nil if
// the port is not published.
func (p *Publisher) inspect(one *client.SerialPort, d *device.Device) {
	var seen registry.Device
	if d != nil {
		seen = d.View()
	}

	switch {
	case d != nil && !d.GatewayProblem().IsZero():
		one.Why = d.GatewayProblem().String()
	case !seen.User.IsZero():
		one.User = p.config.NameOf(seen.User)
	case seen.Detail == DetailConsole:
		one.Why = seen.Detail
		_, one.Next = whyUnusable(one.Candidate)
	case seen.State == registry.StateFault, seen.State == registry.StateAway:
		one.Why = seen.Detail
	case profile.IsGateway(one.Path):
	case one.Skip == "":
		if d == nil || seen.State == registry.StateInUse {
			inspectPort(one, p.config.Ports.Look)
		}
		if one.User == "" && seen.State == registry.StateInUse {
			one.User = unnamedProgram // a failed open showed that the port is in use, but not by which program
		} else if one.User == "" {
			one.Unseen = p.config.Ports.WhyUsersUnseen()
		}
	}
}

// LocalPorts lists the serial ports of this host, for use when no agent is running. It opens none of them.
func LocalPorts() ([]client.SerialPort, error) { return LocalPortsWith(Config{}) }

// LocalPortsWith is like LocalPorts, but uses the bus numbers in config.USBBuses. It also lists the
// sticks that have no tty, if config.Policy matches them.
func LocalPortsWith(config Config) ([]client.SerialPort, error) {
	system := newDiscovery(port.ThisHost(), config)
	found, err := system.list()
	all := system.withoutTTY()
	for _, c := range found {
		one := client.SerialPort{Candidate: c}
		one.Why, one.Next = whyUnusable(c)
		if one.Why == "" {
			inspectPort(&one, port.Look)
			if one.User == "" {
				one.Unseen = port.WhyUsersUnseen()
			}
		}
		all = append(all, one)
	}
	sortPorts(all)
	return all, err
}

// PortExists reports whether a path is a serial port of this host now. It does not open it.
func PortExists(path string) bool { return port.Exists(path) }

// unnamedProgram is shown as the user of a port if the program's name is not visible.
const unnamedProgram = "another program"

// inspectPort fills in why a port can't be opened, or who uses it.
func inspectPort(one *client.SerialPort, at func(path string) error) {
	err := at(one.Path)
	if busy, ok := errors.AsType[*port.BusyError](err); ok {
		one.User = cmp.Or(busy.By, unnamedProgram)
	} else if err != nil {
		one.Why = err.Error()
	}
}

func sortPorts(all []client.SerialPort) {
	slices.SortFunc(all, func(a, b client.SerialPort) int {
		onUSB := func(p client.SerialPort) int { return min(len(p.Hardware.VID), 1) }
		return cmp.Or(onUSB(b)-onUSB(a), len(a.Path)-len(b.Path), strings.Compare(a.Path, b.Path))
	})
}

// Publish publishes a port with the settings of the choice, whose Match is ignored. port is a path, the
// name of a tty, the name of a device, or the address of a gateway. Publish returns when the port is
// published. For a gateway, it also waits for the first attempt to connect.
func (p *Publisher) Publish(ctx context.Context, port string, choice profile.Choice) (client.SerialPort, error) {
	if err := p.refuseLoop(ctx, port); err != nil {
		return client.SerialPort{}, err
	}
	return p.decide(ctx, port, command{Choice: choice})
}

// Unpublish stops publishing a port until Publish is called for it. It fails if a rule publishes the
// port. The user then has to change the rule.
func (p *Publisher) Unpublish(ctx context.Context, port string) (client.SerialPort, error) {
	return p.decide(ctx, port, command{Choice: profile.Choice{Unpublished: true}})
}

func (p *Publisher) decide(ctx context.Context, port string, given command) (client.SerialPort, error) {
	if err := p.rescanAndWait(ctx); err != nil { // the port may just have been plugged in
		return client.SerialPort{}, fmt.Errorf("look for port %s: nothing was changed: %w", port, err)
	}

	p.mu.Lock()
	before := slices.Concat(p.inventory.ports())
	earlierChoices := p.inventory.choices()
	c, err := p.inventory.decide(port, given.Choice, given.cleared...)
	var sessions []device.SessionStatus
	if d := p.devices[portOf(before, c).Device]; d != nil {
		sessions = d.Sessions()
	}
	p.mu.Unlock()
	if err != nil {
		return client.SerialPort{}, err
	}

	if err := p.rescanAndWait(ctx); err != nil {
		return client.SerialPort{}, fmt.Errorf("the change to %s was accepted and may already be in effect, "+
			"but a restart could undo it until it is saved: %w", port, err)
	}
	p.awaitDial(ctx, c)

	now := portOf(slices.Concat(p.ports()), c)
	now.Changes = p.changes(before, now, sessions)
	now.Changes.ClearedValue = given.clearedValue(earlierChoices, c)
	return now, nil
}

// portOf returns the entry for c in all, or a new entry if there is none. There is none for a forgotten
// stick, or for a path without hardware that was known only from a choice.
func portOf(all []client.SerialPort, c profile.Candidate) client.SerialPort {
	if at := slices.IndexFunc(all, func(one client.SerialPort) bool { return one.Candidate == c }); at >= 0 {
		return all[at]
	}
	return client.SerialPort{Candidate: c}
}

// changes describes the side effects of a command. now is the command's port after the change. before
// lists all ports before the command, and sessions lists the sessions that the port's device had then.
func (p *Publisher) changes(before []client.SerialPort, now client.SerialPort, sessions []device.SessionStatus) (changes client.PortChanges) {
	was := portOf(before, now.Candidate)
	if was.Device != now.Device {
		var hosts []string
		for _, s := range sessions {
			hosts = append(hosts, p.config.NameOf(s.Peer))
		}
		slices.Sort(hosts)
		changes.OldName = was.Device
		changes.Sessions = strings.Join(slices.Compact(hosts), ", ")

		if at := slices.IndexFunc(before, func(one client.SerialPort) bool { return one.Device == now.Device }); at >= 0 && now.Device != "" {
			here, _ := p.ports()
			changes.OtherRenamed = portOf(here, before[at].Candidate).Device
			changes.Replaced = changes.OtherRenamed == ""
			changes.HistoryDeleted = changes.Replaced && before[at].Settings.History.Value != ""
		}
	}

	p.mu.Lock()
	isStored := p.histories.has(was.Device) // a rule may keep the file
	if was.Device != now.Device {
		changes.InheritedValues = p.inventory.inheritedValues(now.Device)
		changes.Inherited = changes.InheritedValues != "" && !changes.Replaced && changes.OtherRenamed == ""
	}
	p.mu.Unlock()

	isGone := func(was, now client.PortSetting) bool { return was.Value != "" && now.Value == "" }
	if !isStored && (isGone(was.Settings.History, now.Settings.History) || isGone(was.Settings.KeepHistory, now.Settings.KeepHistory)) {
		changes.HistoryDeleted = true
	}
	return changes
}

// rescanTimeout bounds how long rescanAndWait waits.
const rescanTimeout = 5 * time.Second

// rescanAndWait makes Run list the ports and reconcile, and waits until that is done.
func (p *Publisher) rescanAndWait(ctx context.Context) error {
	done := make(chan struct{})
	p.mu.Lock()
	p.waiting = append(p.waiting, done)
	p.mu.Unlock()

	chans.Signal(p.rescan)
	select {
	case <-done:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	case <-time.After(rescanTimeout):
	}

	p.mu.Lock()
	defer p.mu.Unlock()
	if err := p.listErr; err != nil {
		return problem.Advise(fmt.Errorf("cannot list this host's serial ports: %v", err), nextNotListed)
	}
	return problem.Advise(fmt.Errorf("listing the serial ports and saving their state took more than %v, "+
		"because this host is busy, or its disk or a stick is not responding", rescanTimeout),
		"check `serialspan status` and `serialspan ports`, and try again if needed")
}

// ports returns the ports that are plugged in, and those that are unplugged.
func (v *inventory) ports() (here, away []client.SerialPort) {
	for _, s := range v.sticks {
		one := client.SerialPort{Candidate: s.Candidate}
		_, one.By = v.choose(s.forRules())
		switch {
		case one.By == "":
			one.By, one.Why, one.Next = v.whyNot(s.Candidate)
		case v.withholds(s):
			one.Why, one.Next = whyWithheld, nextWithheld
		case v.isUnasked(s):
			one.Why = whyUnasked
			one.Next = v.unaskedNote(s).Next
		case s.isNameLost:
			one.Why, one.Next = whyNameLost, nextNameLost(s)
		case s.Name == "":
			one.Why = "waiting a few seconds in case the stick that owns this name appears"
		default:
			one.Device = s.Name
			v.originsOf(s).fillSettings(&one)
			one.Access = s.access.shown()
		}
		if at := v.choiceOf(s.Candidate); at >= 0 && one.By == client.ByCommand && !v.policy.Choices[at].Unpublished {
			v.adviseRule(&one, s, v.policy.Choices[at])
		}

		if s.isPluggedIn() {
			here = append(here, one)
		} else {
			away = append(away, one)
		}
	}

	for _, c := range v.notInDev {
		one := client.SerialPort{Candidate: c}
		one.Why, one.Next = v.config.Host.WhyUnusable(c)
		here = append(here, one)
	}

	sortPorts(here)
	return here, away
}

// whyUnusable returns why no agent can use a port, and what to do about it. why is empty if the port is
// usable.
func whyUnusable(c profile.Candidate) (why, next string) {
	switch c.Skip {
	case string(port.SkipConsole):
		return "it is the kernel console", consoleAdvice(c, "/sys/firmware/devicetree/base/model")
	case string(port.SkipNoHardware):
		return "there is no hardware behind it", ""
	case string(port.SkipVirtual):
		return "it is an attachment's virtual stick", "\"serialspan attachments\" shows its device"
	case SkipNotInDev:
		return whyNotInDev(c.Path)
	}
	return "", ""
}

// consoleAdvice says how to remove the kernel console from a port. modelFile is the file that contains
// the name of the board.
func consoleAdvice(c profile.Candidate, modelFile string) string {
	option := "console=" + filepath.Base(c.Path)
	model, _ := os.ReadFile(modelFile)
	if strings.HasPrefix(string(model), "Raspberry Pi") { // its firmware replaces serial0 with the tty's name
		return "remove console=serial0 (or " + option + ") and its baud rate from cmdline.txt on the boot partition, then reboot"
	}
	return "remove " + option + " from the kernel command line"
}

// whyNot returns why a port is not published, and what to do about it. by is SerialPort.By.
func (v *inventory) whyNot(c profile.Candidate) (by, why, next string) {
	why, next = v.config.Host.WhyUnusable(c)
	if why != "" {
		return "", why, next
	}
	next = "serialspan publish " + naming.ShellWord(c.ShortPath())
	if at := v.choiceOf(c); at >= 0 && v.policy.Choices[at].Unpublished {
		return client.ByCommand, "it was removed by \"serialspan unpublish\"", next
	}
	next += " --name NAME"
	if v.policy.Publish == profile.PublishListed {
		return client.ByPublish, "devices.publish is set to listed, and no rule matches it", next
	}
	return "", "it cannot be identified from its IDs", next + ", adding --kind zwave or --kind zigbee for a radio stick"
}

// choiceOf returns the index of the choice for c, or -1 if there is none.
func (v *inventory) choiceOf(c profile.Candidate) int {
	return slices.IndexFunc(v.policy.Choices, func(o profile.Choice) bool { return o.Match.Matches(c) })
}

// decide adds a choice for a port, and returns the port. The argument what has the same meaning as for
// portNamed. Settings that the new choice leaves out are filled in from the earlier choice for this port,
// except for the cleared keys.
// passOnNames later adds the options of the name that the port takes over.
func (v *inventory) decide(what string, choice profile.Choice, cleared ...string) (profile.Candidate, error) {
	given := command{choice, cleared}
	if v.config.OnlyKnown && !given.Unpublished {
		return profile.Candidate{}, client.Errorf(client.Refused, nextWithheld, "publish %q: %s", what, whyWithheld)
	}
	c, err := v.portNamed(what, !given.Unpublished)
	if err != nil {
		return c, err
	}
	given.Match = profile.MatchOf(c, v.byPort(c))
	others := slices.DeleteFunc(slices.Clone(v.policy.Choices), func(o profile.Choice) bool { return o.Match.Matches(c) })

	switch {
	case given.Unpublished:
		return c, v.unpublish(c, given.Match, others)
	case len(given.cleared) > 0:
		err = v.clearOptions(c, given, others)
	default:
		err = v.addChoice(c, given.Choice, others)
	}
	if err == nil {
		v.records.addCommand(given)
	}
	return c, err
}

// addChoice carries out a publish command for the port c. others holds the choices for all other ports.
func (v *inventory) addChoice(c profile.Candidate, choice profile.Choice, others []profile.Choice) (err error) {
	name, s := choice.Name, v.sticks[v.keyOf(c)]
	if s != nil {
		s.inherited = inheritance{}
	}
	if decision, ok := v.asAdapterDecision(c, name); ok {
		return decision.apply(v, choice, others)
	}

	if old := v.sticks[v.holder(name)]; old != nil && old != s && !old.isPluggedIn() {
		if err := v.refuseReplacement(old, c); err != nil {
			return err
		}
	}

	choice = choice.Or(v.chosenSettings(c))
	filled := choice
	if s == nil || s.Name != name {
		filled = v.withOptionsOf(v.records.byName[name], c, choice) // an option of the command may need them
	}
	if err := v.refuseChoice(c, filled); err != nil {
		return err
	}

	if name != "" {
		if others, err = v.freeName(name, c, others); err != nil {
			return err
		}
	}
	v.policy.Choices = append(others, choice)
	return nil
}

// portNamed returns the port that the user means. The argument what is a path, the name of a tty, or the
// name of a device. If publish is true, it may also be a tty that discovery does not list.
func (v *inventory) portNamed(what string, publish bool) (c profile.Candidate, err error) {
	if profile.IsGateway(what) {
		return v.gatewayNamed(what, publish)
	}

	verb := "unpublish"
	if publish {
		verb = "publish"
	}

	path := filepath.Clean(what)
	if !strings.Contains(what, "/") {
		path = "/dev/" + what
	}
	if runtime.GOOS == "windows" {
		path, _ = spelling.COMPort(what)
	}

	for _, s := range v.sticks {
		if s.isPluggedIn() && (profile.Match{Path: path}).Matches(s.Candidate) {
			c = s.Candidate
			break
		}
		if s.Name == what && s.isPublished {
			c = s.Candidate
		}
	}
	if c.Path == "" && !v.config.Host.Exists(path) {
		c = portWithShortPath(v.pluggedIn, what)
	}
	for _, absent := range v.notInDev {
		if path == absent.Path {
			c = absent
		}
	}

	if c.Path == "" && publish && v.config.Host.Exists(path) {
		err := v.config.Host.Look(path)
		if errors.Is(err, port.ErrNotTTY) || errors.Is(err, fs.ErrNotExist) {
			return c, client.Errorf(client.Invalid, "\"serialspan ports\" lists this host's ports", "publish: %v", err)
		}
		return profile.Candidate{Path: path}, nil
	}

	if _, _, err := net.SplitHostPort(what); c.Path == "" && err == nil && !strings.Contains(what, "/") {
		return c, client.Errorf(client.NotFound, "for a gateway, put tcp://, rfc2217:// or modbus:// before its address",
			"%s %q: this host has no such serial port", verb, what)
	}
	if c.Path == "" {
		return c, client.Errorf(client.NotFound, "\"serialspan ports\" lists them", "%s %q: this host has no such serial port", verb, what)
	}
	if why, next := v.config.Host.WhyUnusable(c); why != "" {
		return c, client.Errorf(client.Refused, next, "%s %s: %s", verb, c.Path, why)
	}
	return c, nil
}

// portWithShortPath returns the port whose ShortPath is name, such as a container's device node in
// /dev/serial/by-id. The result is zero if there is no such port, or more than one.
func portWithShortPath(ports []profile.Candidate, name string) profile.Candidate {
	ports = slices.DeleteFunc(slices.Clone(ports), func(c profile.Candidate) bool { return c.ShortPath() != name })
	if len(ports) != 1 {
		return profile.Candidate{}
	}
	return ports[0]
}

// unpublish replaces the choices for a port with one that has Unpublished set. others holds the choices
// for all other ports.
//
// If a rule publishes the port, unpublish only removes the port's choices, and fails if there are none.
// If that stick is unplugged, unpublish forgets it instead of failing. The rule publishes it again if it
// comes back.
func (v *inventory) unpublish(c profile.Candidate, match profile.Match, others []profile.Choice) error {
	previous := v.policy.Choices
	if at := v.choiceOf(c); at >= 0 && previous[at].Unpublished {
		return nil // keep the existing choice, or a rule that was added later would publish the port
	}

	v.policy.Choices = others
	s := v.sticks[v.keyOf(c)]
	switch _, by := v.choose(c); {
	case by == "" && c == profile.Candidate{Path: c.Path}: // a path without hardware: without its choice the port is forgotten
	case by == "", by == client.ByProfile, by == client.ByPublish:
		v.policy.Choices = append(others, profile.Choice{Match: match, Unpublished: true})
	case s != nil && !s.isPluggedIn():
		v.records.release(s.Name)
		delete(v.sticks, v.keyOf(c))
	case len(previous) == len(others):
		err := client.Errorf(client.Refused, "remove that rule", "unpublish %s: %s publishes it", c.Path, by)
		err.Key = by
		return err
	}

	if s != nil {
		v.records.unpublish(s)
	}
	return nil
}

// freeName makes a name available for the port c. It fails if a plugged-in stick has the name. If an
// unplugged stick has it, that stick is forgotten, and its choices are removed from the returned list.
// c loses its old name, so that the next call of inventory.wanted gives it the new one.
func (v *inventory) freeName(name string, c profile.Candidate, choices []profile.Choice) ([]profile.Choice, error) {
	me, holder := v.keyOf(c), v.holder(name)
	if old := v.sticks[holder]; old != nil && holder != me {
		if old.isPluggedIn() && profile.IsGateway(old.Path) {
			next := "choose a different name, or to pass on its settings, " + nextFreeGatewayName(name)
			return nil, client.Errorf(client.Exists, next, "publish %s as %q: %s already has this name", c.Path, name, old.Path)
		}
		if old.isPluggedIn() {
			const next = "choose a different name, or first unplug that device (the name keeps its options and restrictions) " +
				"or rename it (the name keeps only its age limits and restrictions)"
			return nil, client.Errorf(client.Exists, next, "publish %s as %q: %s already has this name", c.Path, name, old.Path)
		}
		v.config.Logger.Info("device name moved to a different stick on request", "device", name, "path", c.Path)
		choices = slices.DeleteFunc(choices, func(o profile.Choice) bool { return o.Match.Matches(old.Candidate) })
		if old.access.rule >= 0 { // recordRestricted may have skipped the rule of an unplugged stick
			v.restrictions.add(old.access.rule, old.Candidate)
		}
		if r := v.records.byName[name]; r != nil {
			r.IsUsed = true
			r.restrictions = v.restrictions.of(old.Candidate)
		}
		v.recordReplacement(old, c)
		delete(v.sticks, holder)
	}

	v.records.release(name)
	if s := v.sticks[me]; s != nil {
		v.records.release(s.Name)
		s.Replaced = ""
		if s.Name != name {
			v.recordRename(s)
			s.Base = ""
			s.Name = ""
		}
	}
	return choices, nil
}

// nextFreeGatewayName says how to remove a gateway without discarding the options of its name.
func nextFreeGatewayName(name string) string {
	return "first run `serialspan publish " + naming.ShellWord(name) + " --name OTHER` and `serialspan unpublish OTHER`"
}

// moveChoices changes the choices for a stick that is recognised by its port, after the stick
// was moved to another port.
func (v *inventory) moveChoices(from, to profile.Candidate) {
	choices := slices.Clone(v.policy.Choices)
	for i, o := range choices {
		if o.Match.Matches(from) {
			choices[i].Match = profile.MatchOf(to, true)
		}
	}
	v.policy.Choices = choices
}

// gatewayNamed returns the port for a gateway address that the user has entered.
func (v *inventory) gatewayNamed(what string, publish bool) (profile.Candidate, error) {
	g, err := profile.ParseGateway(what)
	if err != nil {
		return profile.Candidate{}, client.Errorf(client.Invalid, "", "%v", err)
	}

	c := profile.Candidate{Path: g.String()}
	known := v.sticks[key(c)]
	isListed := known != nil && (known.isPluggedIn() || known.isPublished)
	if !publish && !isListed {
		return c, client.Errorf(client.NotFound, "\"serialspan ports\" lists the published gateways",
			"unpublish %s: this host does not publish that gateway", c.Path)
	}

	for _, s := range v.sticks {
		other, err := profile.ParseGateway(s.Path)
		hasOtherScheme := err == nil && other != g && other.Address == g.Address
		isInService := s.isPluggedIn() && s.isPublished
		if publish && hasOtherScheme && isInService {
			next := "to change its scheme, first run: serialspan unpublish " + naming.ShellWord(s.Path)
			if v.optionsOf(s) != (profile.Choice{}) && v.ruleOf(s) < 0 {
				next = "to change its scheme and keep the options of its name, " + nextFreeGatewayName(s.Name)
			}
			return c, client.Errorf(client.Exists, next, "publish %s: this gateway is already published as %s", c.Path, s.Path)
		}
	}
	return c, nil
}

// checkChoice returns the first conflict that a choice adds to the rule for the port c, or zero if there
// is none. The problem's Object is the configuration key.
func (v *inventory) checkChoice(c profile.Candidate, choice profile.Choice) problem.Problem {
	var rule profile.Rule
	if at := v.ruleFor(c); at >= 0 {
		rule = v.policy.Rules[at]
	}
	rule.Match.Path = c.Path
	ofRule := rule.Problems(v.config.NodeName)
	for _, p := range choice.Over(rule).Problems(v.config.NodeName) {
		isNew := !slices.ContainsFunc(ofRule, func(old problem.Problem) bool { return old.Object == p.Object })
		if isNew && p.Code == problem.RuleContradicted {
			return p
		}
	}
	return choice.Over(profile.Rule{}).ProfileProblem(v.policy.Profiles)
}

// refuseChoice returns the problem of checkChoice as an error that names the flag, or the key of the rule.
func (v *inventory) refuseChoice(c profile.Candidate, choice profile.Choice) error {
	p := v.checkChoice(c, choice)
	if p.IsZero() {
		return nil
	}
	code, where := client.Invalid, "--"+strings.ReplaceAll(p.Object, "_", "-")
	if valuesOf(choice.Over(profile.Rule{}))[p.Object] == "" {
		where = ruleKey(v.ruleFor(c)) + "." + p.Object
	}
	if p.Object == "line" { // the settings are valid, but the gateway cannot apply them
		code = client.Unsupported
	}
	return client.Errorf(code, p.Next, "publish %s: %s: %s", c.Path, where, p.Cause)
}
