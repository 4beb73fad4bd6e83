package local

import (
	"context"
	"time"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/bridge/line"
	"github.com/serialspan/serialspan/bridge/use"
)

// LookupTimeout bounds a look at the registry, or at an owner.
const LookupTimeout = 5 * time.Second

// Devices finds and reaches devices, for all attachments of a process. Its fields do not change.
type Devices struct {
	// Use is for a process that dials the owners itself.
	Use use.Config
	// Agent, Query and Observe are as in attach.Config. Only Agent may be nil.
	Agent   *client.Client
	Query   func(ctx context.Context, device string) (string, error)
	Observe func(where, device string, config use.Config) use.Config
	// RuleLine returns the line settings of a device's rule, as NoteRule got them; zero: they are
	// not known.
	RuleLine func(device string) line.Settings
	NoteRule func(device string, target use.Target)
}

// useConfig returns the configuration for one use of a device. Call leave after the use.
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

// lookup finds a device.
type lookup = func(ctx context.Context, device string) (use.Target, error)

// byQuery returns a lookup that gives find the result of Query.
func (d *Devices) byQuery(find lookup) lookup {
	return func(ctx context.Context, device string) (use.Target, error) {
		query, err := d.Query(ctx, device)
		if err != nil {
			return use.Target{}, err
		}
		return find(ctx, query)
	}
}

// Watch is as in use.Config. changes is nil if there are no signals; then the caller has to poll.
func (d *Devices) Watch() (changes <-chan struct{}, stop func()) {
	if d.Agent != nil {
		return nil, func() {}
	}
	return d.Use.Watch()
}

// Lookup finds a device in the registry, and notes the line of its rule. It opens no stream.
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
	target.Line, _ = line.Parse(found.Device.Line) // zero if it is empty
	target.RuleLine, _ = line.Parse(found.Device.RuleLine)
	return target, err
}

// Reaches reports whether a stream to the owner can be made. The registry learns only some time later
// that a node has failed. It opens no session.
func (d *Devices) Reaches(ctx context.Context, target use.Target) bool {
	if d.Agent != nil {
		return true // only the agent dials
	}
	ctx, cancel := context.WithTimeout(ctx, LookupTimeout)
	defer cancel()
	conn, err := d.Use.Dial(ctx, target.Owner)
	if err == nil {
		_ = conn.Close()
	}
	return err == nil
}
