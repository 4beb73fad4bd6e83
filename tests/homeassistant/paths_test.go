package homeassistant

import (
	"context"
	"errors"
	"fmt"
	"math"
	"strconv"
	"time"
)

// path is one way from an integration to a device. Different paths may be used at the same time.
type path interface {
	// follow waits until Home Assistant shows what the device has reported after since.
	follow(ctx context.Context, since time.Time) error
	// command sends the device one command, if it takes any, and returns once the command has arrived.
	command(ctx context.Context) error
	// audit returns what has gone wrong since the start: wrong values, and commands that arrived twice.
	audit() error
}

// namedPath is a row of the table of results.
type namedPath struct {
	path
	name string
	// endsAt is the event from which the path is no longer expected to recover, as the manual warns. It is empty
	// for most paths.
	endsAt   string
	hasEnded bool
}

// sensor is an entity that shows a device's reading. As a path, it takes no commands.
type sensor struct {
	house  *house
	entity string
	factor float64 // the device's value is the state times this factor
	offset int     // the device's value is the reading plus this offset
}

func (s sensor) parse(state string) (reading int, err error) {
	value, err := strconv.ParseFloat(state, 64)
	return int(math.Round(value*s.factor)) - s.offset, err
}

func (s sensor) follow(ctx context.Context, since time.Time) error {
	return poll(ctx, func() error {
		state := s.house.hass.watcher.current(s.entity)
		if reading, err := s.parse(state); err != nil || reading <= s.house.reading(since) {
			return fmt.Errorf("%s is still %q, while the device's reading is %d", s.entity, state, s.house.reading(time.Now()))
		}
		return nil
	})
}

func (sensor) command(context.Context) error { return nil }

// audit checks that the device has had each value, in that order.
func (s sensor) audit() error {
	previous := 0
	for _, state := range s.house.hass.watcher.history(s.entity) {
		if state.isFirst {
			previous = 0 // after a power cut, Home Assistant restores the state that it saved last
		}
		if state.value == unknown || state.value == unavailable {
			continue
		}
		reading, err := s.parse(state.value)
		if latest := s.house.reading(state.at); err != nil || reading < previous || reading > latest {
			return fmt.Errorf("%s had the wrong value %q; want a reading from %d to %d", s.entity, state.value, previous, latest)
		}
		previous = reading
	}
	return nil
}

// modbusPath is an integration's sensors on a Modbus unit, and its way to write a register.
type modbusPath struct {
	unit    *unit
	sensors []sensor
	write   func(ctx context.Context, value uint16) error
}

func (m *modbusPath) follow(ctx context.Context, since time.Time) (err error) {
	for _, s := range m.sensors {
		err = errors.Join(err, s.follow(ctx, since))
	}
	return err
}

func (m *modbusPath) command(ctx context.Context) error {
	value := m.unit.newValue()
	if err := m.write(ctx, value); err != nil {
		return err
	}
	return poll(ctx, func() error {
		if m.unit.writes()[value] == 0 {
			return fmt.Errorf("the write of %d has not arrived", value)
		}
		return nil
	})
}

func (m *modbusPath) audit() (err error) {
	for _, s := range m.sensors {
		err = errors.Join(err, s.audit())
	}
	for value, n := range m.unit.writes() {
		if n > 1 {
			err = errors.Join(err, fmt.Errorf("the write of %d arrived %d times", value, n))
		}
	}
	return err
}

// reportInterval is how long a switch's report may take, before the test operates the switch again.
const reportInterval = 2 * time.Second

// switchPath is the entity of a stick's switch.
type switchPath struct {
	hass   *hass
	stick  *stick
	entity string
}

var opposite = map[string]string{"on": "off", "off": "on"}

// follow operates the switch by hand, until a report has changed the entity.
func (s *switchPath) follow(ctx context.Context, _ time.Time) error {
	return poll(ctx, func() error {
		state := s.hass.watcher.current(s.entity)
		position, isKnown := opposite[state]
		if !isKnown {
			return fmt.Errorf("%s is %s", s.entity, state)
		}
		if _, err := fmt.Fprintln(s.stick.hand, position); err != nil {
			return err
		}
		ctx, cancel := context.WithTimeout(ctx, reportInterval)
		defer cancel()
		return poll(ctx, func() error { return s.shows(position) })
	})
}

func (s *switchPath) shows(position string) error {
	if state := s.hass.watcher.current(s.entity); state != position {
		return fmt.Errorf("%s is %s, but the switch is %s", s.entity, state, position)
	}
	return nil
}

func (s *switchPath) command(ctx context.Context) error {
	position := opposite[s.hass.watcher.current(s.entity)]
	before := s.stick.commands(position)
	if err := s.hass.perform(ctx, "switch/turn_"+position, object{"entity_id": s.entity}); err != nil {
		return err
	}
	return poll(ctx, func() error {
		if s.stick.commands(position) == before {
			return fmt.Errorf("the command %q has not arrived", position)
		}
		return s.shows(position)
	})
}

// audit has nothing to add: follow and command compare the entity with the switch, and Z-Wave JS may repeat a
// command.
func (*switchPath) audit() error { return nil }
