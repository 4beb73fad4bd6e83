package homeassistant

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"time"

	"github.com/serialspan/serialspan/tests/internal/zigbeestick"
)

const zigbeePage = "docs/zigbee.md"

// zigbeeModel is the USB identity of a Silicon Labs stick that has a profile.
type zigbeeModel struct{ ids, product string }

var (
	dongleE = zigbeeModel{"1a86:55d4", "SONOFF Zigbee 3.0 USB Dongle Plus V2"}
	zbt2    = zigbeeModel{"303a:831a", "ZBT-2"}
)

// zigbeeStick is a Zigbee stick that already has a network.
type zigbeeStick struct {
	*adapter
	radio *zigbeestick.Stick
}

func (h *house) newZigbeeStick(model zigbeeModel) *zigbeeStick {
	s := &zigbeeStick{h.newProduct(model.ids, model.product), zigbeestick.New(zigbeestick.SiliconLabs)}
	s.onUnplug = s.radio.LosePower

	line, uart := net.Pipe() // the stick needs deadlines
	h.devices.Go(func() {
		defer line.Close()
		_ = s.radio.Run(h.t.Context(), line) // fails only once the adapter is closed
	})
	h.devices.Go(func() { _, _ = io.Copy(uart, s.PipeReader) })
	h.devices.Go(func() { _, _ = io.Copy(s.adapter, uart) })
	return s
}

// count returns how many events of a kind the stick has had.
func (s *zigbeeStick) count(what zigbeestick.What) (n int) {
	for _, e := range s.radio.Events() {
		if e.What == what {
			n++
		}
	}
	return n
}

// publishZigbee publishes a stick under the name that the manual uses.
func (h *house) publishZigbee(s *zigbeeStick) {
	h.shed.Must("serialspan publish $0 --name garage-zigbee", s.node)
	h.server.Awaits("serialspan devices", "garage-zigbee")
}

// keepNetwork has the inputs with which ZHA's dialog keeps the stick's network.
var keepNetwork = []object{{"next_step_id": "setup_strategy_advanced"}, {"next_step_id": "reuse_settings"}}

// addZHA adds the ZHA integration with the stick's network, and pairs the switch.
func (h *house) addZHA(s *zigbeeStick, port string) *zhaPath {
	return h.pairSwitch(s, h.hass.addIntegration("zha", append([]object{{"path": port}}, keepNetwork...)...))
}

// pairSwitch lets the switch join the network of ZHA's config entry.
func (h *house) pairSwitch(s *zigbeeStick, entry string) *zhaPath {
	h.hass.await("ZHA to permit joins", func() error { return h.hass.perform(h.t.Context(), "zha/permit", object{"duration": 5}) })
	return &zhaPath{hass: h.hass, stick: s, entity: h.hass.entityOf(entry, `^switch\.`), meter: h.hass.entityOf(entry, `^sensor\..*summation`)}
}

// zhaPath is the entities of the switch in a Zigbee stick's network.
type zhaPath struct {
	hass     *hass
	stick    *zigbeeStick
	entity   string
	meter    string // its state is the number of the latest report
	commands int    // calls of command
}

// follow operates the switch by hand, until a report has changed the entity. It then waits until ZHA gets a response,
// because reports that were under way can also arrive from a stick that has since failed.
func (z *zhaPath) follow(ctx context.Context, _ time.Time) error {
	return poll(ctx, func() error {
		state := z.hass.watcher.current(z.entity)
		position, isKnown := opposite[state]
		if !isKnown {
			return fmt.Errorf("%s is %s", z.entity, state)
		}
		z.stick.radio.Operate(position == "on")
		shown, cancel := context.WithTimeout(ctx, reportInterval)
		defer cancel()
		if err := poll(shown, func() error { return z.shows(position) }); err != nil {
			return err
		}
		return z.sendNumbered(ctx, 0)
	})
}

func (z *zhaPath) shows(position string) error {
	if state := z.hass.watcher.current(z.entity); state != position {
		return fmt.Errorf("%s is %s, but the switch is %s", z.entity, state, position)
	}
	return nil
}

// sendNumbered sends a command that the switch records as zigbeestick.Unlocked, with the number n.
func (z *zhaPath) sendNumbered(ctx context.Context, n int) error {
	const onOff, onWithTimedOff = 0x0006, 0x42
	return z.hass.perform(ctx, "zha/issue_zigbee_cluster_command", object{
		"ieee": zigbeestick.SwitchIEEE, "endpoint_id": 1, "cluster_id": onOff, "command": onWithTimedOff, "command_type": "server",
		"params": object{"on_off_control": 0, "on_time": n, "off_wait_time": 0},
	})
}

func (z *zhaPath) command(ctx context.Context) error {
	position := opposite[z.hass.watcher.current(z.entity)]
	before := z.stick.count(zigbeestick.Switched)
	z.commands++
	if err := z.hass.perform(ctx, "switch/turn_"+position, object{"entity_id": z.entity}); err != nil {
		return err
	}
	return poll(ctx, func() error {
		if z.stick.count(zigbeestick.Switched) == before {
			return fmt.Errorf("the command %q has not arrived", position)
		}
		return z.shows(position)
	})
}

func (z *zhaPath) audit() (err error) {
	if arrived := z.stick.count(zigbeestick.Switched); arrived > z.commands {
		err = fmt.Errorf("the switch got %d commands, but only %d were sent", arrived, z.commands)
	}
	for _, harm := range []zigbeestick.What{zigbeestick.Erased, zigbeestick.Bootloader} {
		if z.stick.count(harm) > 0 {
			err = errors.Join(err, fmt.Errorf("the stick has had the event %q", harm))
		}
	}
	return err
}
