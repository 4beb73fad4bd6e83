package ordinary

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/serialspan/serialspan/tests/internal/lab"
)

// deviceKind is a kind of device, with the settings that the manual gives for it.
type deviceKind struct {
	name      string
	protocol  protocol
	rule      lab.Settings
	assist    string
	isGateway bool // the device is behind ser2net
	// patience is the delay that its commands survive: max_stale, a poller's timeout, or else the hold time.
	patience time.Duration
}

var (
	plain        = deviceKind{name: "plain", protocol: textLines{}, patience: 15 * time.Second}
	stale        = deviceKind{name: "stale", protocol: textLines{}, rule: lab.Settings{"max_stale": "1s"}, patience: time.Second}
	gateway      = deviceKind{name: "gateway", protocol: textLines{}, rule: stale.rule, isGateway: true, patience: time.Second}
	zwave        = deviceKind{name: "zwave", protocol: zwaveFrames{}, rule: lab.Settings{"kind": "zwave"}, patience: 1500 * time.Millisecond}
	zwaveAssist  = deviceKind{name: "zwassist", protocol: zwaveFrames{}, rule: zwave.rule, assist: "zwave", patience: zwave.patience}
	zigbee       = deviceKind{name: "zigbee", protocol: ezspFrames{}, rule: lab.Settings{"kind": "zigbee"}, patience: 9 * time.Second}
	zigbeeAssist = deviceKind{name: "zbassist", protocol: ezspFrames{}, rule: zigbee.rule, assist: "zigbee", patience: 6 * time.Second}
	modbus       = deviceKind{name: "modbus", protocol: modbusRTU{}, rule: lab.Settings{"line": "9600n81", "protocol": "modbus"}, patience: time.Second}
	plainBus     = deviceKind{name: "bus", protocol: modbusWithAbsentUnit{}, rule: lab.Settings{"line": "9600n81"}, patience: absentUnitTimeout}
	multimeter   = deviceKind{name: "multimeter", protocol: scpi{}, patience: programTimeout}
)

// way is how a program reaches its device. The first three are also keys of an attachment.
type way string

const (
	byPTY     way = "pty"
	byTCP     way = "tcp"
	byRFC2217 way = "rfc2217"
	byESPHome way = "esphome"
	byRun     way = "run"     // socat under serialspan run
	byConsole way = "console" // serialspan console, with pipes
	byGo      way = "go"      // client.OpenPort
)

// habit is how a program uses its port. program.play describes each.
type habit string

const (
	keepsOpen  habit = "keeps"
	opensEach  habit = "opens"
	opensTwice habit = "twice"
	streams    habit = "streams"
	listens    habit = "listens"
	polls      habit = "polls"
	onlyReads  habit = "reads"
)

// role is a device together with its program.
type role struct {
	kind  deviceKind
	way   way
	habit habit
}

// String returns the device's name.
func (r role) String() string { return fmt.Sprintf("%s-%s-%s", r.kind.name, r.way, r.habit) }

// commonRoles are played on every link, because the link decides how close they come to their limit.
var commonRoles = []role{{stale, byPTY, keepsOpen}, {stale, byPTY, opensEach}, {stale, byTCP, opensTwice}, {stale, byPTY, streams}}

// otherRoles returns the roles that are spread over the links.
func otherRoles() []role {
	roles := []role{
		{stale, byTCP, keepsOpen}, {stale, byTCP, opensEach}, {stale, byPTY, opensTwice}, {stale, byPTY, listens},
		{plain, byPTY, keepsOpen}, {plain, byTCP, opensTwice}, {plain, byRFC2217, opensEach}, {plain, byConsole, opensEach},
		{gateway, byPTY, keepsOpen}, {gateway, byTCP, opensEach},
		{stale, byESPHome, keepsOpen}, {stale, byESPHome, opensEach}, {zwave, byESPHome, keepsOpen}, {zigbee, byESPHome, keepsOpen},
		{zwave, byPTY, opensEach}, {zwave, byTCP, opensEach}, {zwave, byRun, keepsOpen}, {zwave, byGo, keepsOpen},
		{modbus, byPTY, opensEach}, {modbus, byRFC2217, opensEach}, {modbus, byRun, keepsOpen},
		{plainBus, byPTY, polls}, {plainBus, byTCP, polls}, {multimeter, byPTY, polls}, {multimeter, byTCP, polls},
		{plain, byPTY, onlyReads}, {plain, byTCP, onlyReads},
	}

	for _, w := range []way{byRFC2217, byRun, byConsole, byGo} {
		roles = append(roles, role{stale, w, keepsOpen}, role{stale, w, opensEach}, role{stale, w, opensTwice})
	}
	for _, kind := range []deviceKind{zwave, zwaveAssist, zigbee, zigbeeAssist, modbus} {
		roles = append(roles, role{kind, byPTY, keepsOpen}, role{kind, byTCP, keepsOpen})
	}
	return roles
}

// spreadRoles returns the roles for each link. Each of otherRoles is played on two links.
func spreadRoles(dice *rand.Rand, links int) [][]role {
	casts := make([][]role, links)
	for i := range casts {
		casts[i] = slices.Clone(commonRoles)
	}

	for _, r := range otherRoles() {
		for _, i := range dice.Perm(links)[:2] {
			casts[i] = append(casts[i], r)
		}
	}
	return casts
}
