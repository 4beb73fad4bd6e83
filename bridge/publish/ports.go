package publish

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/bridge/internal/chans"
	"github.com/serialspan/serialspan/bridge/internal/kernel/port"
	"github.com/serialspan/serialspan/bridge/profile"
	"github.com/serialspan/serialspan/bridge/publish/internal/device"
	"github.com/serialspan/serialspan/bridge/publish/internal/inventory"
	"github.com/serialspan/serialspan/bridge/publish/internal/wording"
	"github.com/serialspan/serialspan/mesh/problem"
	"github.com/serialspan/serialspan/registry"
)

// Ports lists the serial ports of this host, published or not. Those on USB come first. It opens none of them.
func (p *Publisher) Ports() []client.SerialPort {
	here, _ := p.ports()
	if p.system != nil {
		here = append(here, p.system.withoutTTY()...)
		wording.SortPorts(here)
	}
	return here
}

// UnpluggedPorts lists the unplugged ports that have settings from a publish command, sorted by name. A
// USB stick among them has no Path, because a different stick may have its tty now.
func (p *Publisher) UnpluggedPorts() []client.SerialPort {
	p.mu.Lock()
	snapshot := p.inventory.Snapshot()
	p.mu.Unlock()

	_, away := snapshot.Ports()
	away = slices.DeleteFunc(away, func(one client.SerialPort) bool { return one.Device == "" || one.Rule == "" })
	for i := range away {
		away[i].IsUnplugged = true
		if away[i].Hardware.VID != "" {
			away[i].Path = ""
		}
	}
	slices.SortFunc(away, func(a, b client.SerialPort) int { return cmp.Compare(a.Device, b.Device) })
	return away
}

// ports returns the ports that are plugged in, and those that are unplugged.
func (p *Publisher) ports() (here, away []client.SerialPort) {
	p.mu.Lock()
	snapshot := p.inventory.Snapshot()
	devices := maps.Clone(p.devices)
	p.mu.Unlock()

	here, away = snapshot.Ports()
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
	wording.SortPorts(all)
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

// Publish publishes a port with the settings of the choice, whose Match is ignored. port is a path, the
// name of a tty, the name of a device, or the address of a gateway. Publish returns when the port is
// published. For a gateway, it also waits for the first attempt to connect.
func (p *Publisher) Publish(ctx context.Context, port string, choice profile.Choice) (client.SerialPort, error) {
	if err := p.refuseLoop(ctx, port); err != nil {
		return client.SerialPort{}, err
	}
	if err := p.Proxies.refuseMistake(ctx, port); err != nil {
		return client.SerialPort{}, err
	}
	return p.decide(ctx, port, inventory.Command{Choice: choice})
}

// PublishWithout is like Publish for a port that is already published, but also removes the option that an earlier
// call has set for a key; see profile.Choice.Without. The choice must have no name.
func (p *Publisher) PublishWithout(ctx context.Context, port string, choice profile.Choice, key string) (client.SerialPort, error) {
	return p.decide(ctx, port, inventory.Command{Choice: choice, Cleared: []string{key}})
}

// Unpublish stops publishing a port until Publish is called for it. It fails if a rule publishes the
// port. The user then has to change the rule.
func (p *Publisher) Unpublish(ctx context.Context, port string) (client.SerialPort, error) {
	return p.decide(ctx, port, inventory.Command{Choice: profile.Choice{Unpublished: true}})
}

func (p *Publisher) decide(ctx context.Context, port string, given inventory.Command) (client.SerialPort, error) {
	if err := p.rescanAndWait(ctx); err != nil { // the port may just have been plugged in
		return client.SerialPort{}, fmt.Errorf("look for port %s: nothing was changed: %w", port, err)
	}

	p.mu.Lock()
	earlier := p.inventory.Snapshot()
	c, err := p.inventory.Decide(port, given.Choice, given.Cleared...)
	var sessions []device.SessionStatus
	if d := p.devices[earlier.NameOf(c)]; d != nil {
		sessions = d.Sessions()
	}
	p.mu.Unlock()
	if err != nil {
		return client.SerialPort{}, err
	}
	before := slices.Concat(earlier.Ports())

	if err := p.rescanAndWait(ctx); err != nil {
		return client.SerialPort{}, fmt.Errorf("the change to %s was accepted and may already be in effect, "+
			"but a restart could undo it until it is saved: %w", port, err)
	}
	p.awaitDial(ctx, c)

	now := portOf(slices.Concat(p.ports()), c)
	now.Changes = p.changes(before, now, sessions)
	now.Changes.ClearedValue = given.ClearedValue(earlier.Policy.Choices, c)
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
	isStored := p.histories.Has(was.Device) // a rule may keep the file
	if was.Device != now.Device {
		changes.InheritedValues = p.inventory.InheritedValues(now.Device)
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
