package problem

import (
	"slices"
	"strings"
)

// Code identifies a kind of problem. It has the form "area-fault", such as "device-silent". Alerts and
// scripts depend on codes, so a released code keeps its meaning.
type Code string

// areas lists the first words of the codes, from most to least severe.
var areas = []string{
	"identity", "config", "secret", "removal", "join", "state", "version", "path", "node", "registry",
	"port", "rule", "gateway", "device", "attachment", "modbus", "client", "esphome", "agent", "note",
}

// Rank returns the severity of the code's area, where 0 is the most severe. It returns -1 for an unknown area.
func (c Code) Rank() int {
	area, _, _ := strings.Cut(string(c), "-")
	return slices.Index(areas, area)
}

// IsNote reports whether the code is for an informational note and not for a fault.
func (c Code) IsNote() bool { return strings.HasPrefix(string(c), "note-") }

// The codes. docs/reference/problem-codes.md explains each.
const (
	IdentitySeparated  Code = "identity-separated"
	IdentityIsCopy     Code = "identity-is-copy"
	IdentityHasCopy    Code = "identity-has-copy"
	IdentityOtherBoard Code = "identity-other-board"
	IdentityReplaced   Code = "identity-replaced"
	IdentityMismatch   Code = "identity-mismatch"
	IdentityUnreadable Code = "identity-unreadable"
	IdentityRemoved    Code = "identity-removed"

	ConfigInvalid       Code = "config-invalid"
	ConfigEmpty         Code = "config-empty"
	ConfigRestart       Code = "config-restart"
	ConfigRemovedNode   Code = "config-removed-node"
	ConfigProfileUnread Code = "config-profile-unread"

	SecretOutdated     Code = "secret-outdated"
	SecretRefused      Code = "secret-refused"
	SecretNotWritten   Code = "secret-not-written"
	SecretOtherCluster Code = "secret-other-cluster"

	RemovalIgnored     Code = "removal-ignored"
	RemovalIncomplete  Code = "removal-incomplete"
	RemovalUnconfirmed Code = "removal-unconfirmed"
	RemovalListFull    Code = "removal-list-full"

	JoinNoAnswer    Code = "join-no-answer"
	JoinFailed      Code = "join-failed"
	JoinWebSocket   Code = "join-websocket"
	JoinNoLAN       Code = "join-no-lan"
	NoteWebSocket   Code = "note-websocket"
	NoteHub         Code = "note-hub"
	NoteJoinAddress Code = "note-join-address"
	NoteHostRefused Code = "note-host-refused"

	StateDamaged    Code = "state-damaged"
	StateNotWritten Code = "state-not-written"
	StateNamesFull  Code = "state-names-full"

	VersionTooOld  Code = "version-too-old"
	VersionTooNew  Code = "version-too-new"
	VersionMetered Code = "version-metered"
	VersionModbus  Code = "version-modbus"
	VersionHUPCL   Code = "version-hupcl"

	PathNarrow   Code = "path-narrow"
	PathThin     Code = "path-thin"
	PathMissing  Code = "path-missing"
	PathUnsteady Code = "path-unsteady"

	NodeIsolated  Code = "node-isolated"
	NodeReplaced  Code = "node-replaced"
	NodeOffline   Code = "node-offline"
	NodeNameTwice Code = "node-name-twice"

	RegistryRefused       Code = "registry-refused"
	RegistryNotUnderstood Code = "registry-not-understood"
	RegistryFull          Code = "registry-full"
	RegistryDiffers       Code = "registry-differs"

	PortNotListed Code = "port-not-listed"
	PortNotInDev  Code = "port-not-in-dev"

	RuleCaughtStick  Code = "rule-caught-stick"
	RuleLostStick    Code = "rule-lost-stick"
	RuleWrongKind    Code = "rule-wrong-kind"
	RuleAllowEmptied Code = "rule-allow-emptied"
	RulePathMissing  Code = "rule-path-missing"
	RuleUnmatched    Code = "rule-unmatched"
	RuleShadowed     Code = "rule-shadowed"
	RuleOverridden   Code = "rule-overridden"
	RuleContradicted Code = "rule-contradicted"
	RuleNoName       Code = "rule-no-name"
	RuleNoEffect     Code = "rule-no-effect"

	GatewayKept       Code = "gateway-kept"
	GatewayAway       Code = "gateway-away"
	GatewayMode       Code = "gateway-mode"
	GatewayUnsteady   Code = "gateway-unsteady"
	GatewaySettings   Code = "gateway-settings"
	GatewayAllow      Code = "gateway-allow"
	GatewayNoTakeover Code = "gateway-no-takeover"
	NoteGatewayTwice  Code = "note-gateway-twice"

	DeviceUnplugged    Code = "device-unplugged"
	DeviceUnusable     Code = "device-unusable"
	DeviceStuck        Code = "device-stuck"
	DeviceSilent       Code = "device-silent"
	DeviceBusy         Code = "device-busy"
	DeviceOccupied     Code = "device-occupied"
	DeviceRefused      Code = "device-refused"
	DeviceSpeed        Code = "device-speed"
	DeviceSettings     Code = "device-settings"
	DeviceSessionFails Code = "device-session-fails"
	DeviceNotFound     Code = "device-not-found"
	DeviceNameTwice    Code = "device-name-twice"
	DeviceUncertain    Code = "device-uncertain"
	DeviceReplaced     Code = "device-replaced"
	DeviceWeakened     Code = "device-weakened"
	DeviceNameUnknown  Code = "device-name-unknown"

	AttachmentFailed     Code = "attachment-failed"
	AttachmentDropped    Code = "attachment-dropped"
	AttachmentUnreadable Code = "attachment-unreadable"
	AttachmentNoEffect   Code = "attachment-no-effect"
	AttachmentNoAssist   Code = "attachment-no-assist"
	AttachmentParity     Code = "attachment-parity"
	AttachmentOrder      Code = "attachment-order"
	AttachmentSetting    Code = "attachment-setting"
	AttachmentNotKept    Code = "attachment-not-kept"
	AttachmentStaleLink  Code = "attachment-stale-link"

	ModbusNoAnswers   Code = "modbus-no-answers"
	ModbusEcho        Code = "modbus-echo"
	ModbusUnitLate    Code = "modbus-unit-late"
	ModbusUnitZero    Code = "modbus-unit-zero"
	ModbusUnitSilent  Code = "modbus-unit-silent"
	ModbusMisfit      Code = "modbus-misfit"
	ModbusDamaged     Code = "modbus-damaged"
	ModbusUnsent      Code = "modbus-unsent"
	ModbusMixedUp     Code = "modbus-mixed-up"
	ModbusTwoPrograms Code = "modbus-two-programs"
	ModbusImpatient   Code = "modbus-impatient"
	ModbusAnswerLate  Code = "modbus-answer-late"
	ModbusNotServed   Code = "modbus-not-served"
	ModbusOutOfStep   Code = "modbus-out-of-step"
	NoteModbusAsleep  Code = "note-modbus-asleep"
	NoteModbusIgnored Code = "note-modbus-ignored"
	NoteModbusWaits   Code = "note-modbus-waits"
	NoteModbusPlain   Code = "note-modbus-plain"

	ClientNotAccepted Code = "client-not-accepted"
	ClientTurnedAway  Code = "client-turned-away"
	ClientContest     Code = "client-contest"

	ESPHomeNotOffered Code = "esphome-not-offered"
	ESPHomeNoZWave    Code = "esphome-no-zwave"
	ESPHomeNoMDNS     Code = "esphome-no-mdns"

	AgentHTTP           Code = "agent-http"
	AgentServiceManager Code = "agent-service-manager"
	AgentOverBudget     Code = "agent-over-budget"
	AgentStreamLimit    Code = "agent-stream-limit"
	AgentStrangeJoins   Code = "agent-strange-joins"

	NoteStickUnasked    Code = "note-stick-unasked"
	NoteESPHomePort     Code = "note-esphome-port"
	NoteEmptyAllow      Code = "note-empty-allow"
	NoteKindModbus      Code = "note-kind-modbus"
	NoteKindSpelling    Code = "note-kind-spelling"
	NoteAliasIsWord     Code = "note-alias-is-word"
	NoteMisplacedSecret Code = "note-misplaced-secret"
	NoteUnknownVariable Code = "note-unknown-variable"
	NoteRecentEvents    Code = "note-recent-events"
	NoteStateOutdated   Code = "note-state-outdated"
	NoteIdentityMissing Code = "note-identity-missing"
	NoteStateVolatile   Code = "note-state-volatile"
	NoteLogDropped      Code = "note-log-dropped"
)
