package session

// In a session with Accept.Zigbee, each side ends ASH, the link protocol of Silicon Labs' sticks.
// Package bridge/internal/zigbee/ash has the rules. DATA of the consumer are always plain bytes. DATA of
// the owner are plain too, except from KindZigbeeOn or KindZigbeeAdopted to KindZigbeeOff or
// KindZigbeeLost: there they are records with EZSP frames. All controls of the owner have ClockMillis.
const (
	// KindZigbeeOn, from the owner, stands for the last byte of the stick's RSTACK. Number identifies
	// the run of the stick that begins here.
	KindZigbeeOn Kind = 30
	// KindZigbeeOff, from either side: plain bytes follow. Bits: ZigbeeBootloader.
	KindZigbeeOff Kind = 31
	// KindZigbeeCommand, from the consumer: Frame is an EZSP command, and Number counts the commands.
	// The owner sends it to the stick before its clock shows ClockMillis, or never.
	KindZigbeeCommand Kind = 32
	// KindZigbeeDropped, from the owner: the command with this Number never reaches the stick.
	KindZigbeeDropped Kind = 33
	// KindZigbeeAdopt, from the consumer: go on with the run Number of an earlier session. Bits is
	// how many of its records the consumer has. Number 0 asks whether a run was left unfinished.
	KindZigbeeAdopt Kind = 34
	// KindZigbeeAdopted, from the owner: the run goes on. Number is the last command that the stick got.
	KindZigbeeAdopted Kind = 35
	// KindZigbeeLost, from the owner: the run cannot go on, and the program has to reset the stick.
	KindZigbeeLost Kind = 36
)

// ZigbeeBootloader is a bit of KindZigbeeOff: the stick has agreed to start its bootloader.
const ZigbeeBootloader = 1
