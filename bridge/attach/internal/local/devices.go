package local

import (
	"context"
	"time"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/bridge/line"
	"github.com/serialspan/serialspan/bridge/use"
)

// LookupTimeout is the time limit for finding a device in the registry, or for connecting to its owner.
const LookupTimeout = 5 * time.Second

// Devices finds devices and connects to them on behalf of all attachments in a process. Its fields do
// not change.
type Devices struct {
	// Use is the configuration for a process that connects to the owners itself. It applies if Agent is nil.
	Use use.Config
	// Agent, Query and Observe are described in attach.Config. Only Agent may be nil.
	Agent   *client.Client
	Query   func(ctx context.Context, device string) (string, error)
	Observe func(where, device string, config use.Config) use.Config
	// RuleLine returns the line settings of a device's rule, as last recorded by NoteRule. It returns
	// zero if they are unknown.
	RuleLine func(device string) line.Settings
	NoteRule func(device string, target use.Target)
	ZWave    ZWaveMemory
}

// useConfig returns the configuration for one Use of a device. Call leave after the Use.
func (d *Devices) useConfig(device string) (config use.Config, leave func()) {
	if d.Agent == nil {
		return d.Use, func() {}
	}
	config, leave = d.Agent.Attached(device)
	config.Resolve = d.byQuery(config.Resolve)
	if config.Look != nil {
		config.Look = d.byQuery(config.Look)
	}
	return config, leave
}

// lookup is a function that finds a device by name.
type lookup = func(ctx context.Context, device string) (use.Target, error)

// byQuery wraps find, so that Query translates each device name first.
func (d *Devices) byQuery(find lookup) lookup {
	return func(ctx context.Context, device string) (use.Target, error) {
		query, err := d.Query(ctx, device)
		if err != nil {
			return use.Target{}, err
		}
		return find(ctx, query)
	}
}

// Watch signals when a lookup may have a different result; see use.Config. changes is nil if no signals
// are available, and the caller must then poll.
func (d *Devices) Watch() (changes <-chan struct{}, stop func()) {
	if d.Agent != nil {
		return nil, func() {}
	}
	return d.Use.Watch()
}

// Lookup finds a device in the registry, and records the line settings of its rule. It does not connect
// to the owner.
func (d *Devices) Lookup(ctx context.Context, device string, timeout time.Duration) (use.Target, error) {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	target, err := d.find(ctx, device)
	if err == nil {
		d.NoteRule(device, target)
	}
	return target, err
}

func (d *Devices) find(ctx context.Context, device string) (target use.Target, err error) {
	if d.Agent == nil {
		return d.Use.Resolve(ctx, device)
	}
	query, err := d.Query(ctx, device)
	if err != nil {
		return use.Target{}, err
	}
	found, err := d.Agent.Resolve(ctx, query)
	target.Line, _ = line.Parse(found.Device.Line) // zero if the text is empty
	target.RuleLine, _ = line.Parse(found.Device.RuleLine)
	return target, err
}

// Reaches reports whether a stream to the device's owner can be opened. It does not start a session. The
// check is needed because the registry learns of a failed host only after a delay.
func (d *Devices) Reaches(ctx context.Context, target use.Target) bool {
	if d.Agent != nil {
		return true // this process cannot check, because only the agent connects to owners
	}
	ctx, cancel := context.WithTimeout(ctx, LookupTimeout)
	defer cancel()
	conn, err := d.Use.Dial(ctx, target.Owner)
	if err == nil {
		_ = conn.Close()
	}
	return err == nil
}
