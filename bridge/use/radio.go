package use

import (
	"github.com/serialspan/serialspan/bridge/use/internal/assist"
	"github.com/serialspan/serialspan/bridge/use/internal/nodeids"
)

// AssistState says whether a use with session.AssistBoth or session.AssistZigbee acknowledges the frames of its program.
type AssistState assist.State

// The values of AssistState.
const (
	AssistNone    = AssistState(assist.None)
	AssistOn      = AssistState(assist.On)
	AssistOff     = AssistState(assist.Off)
	AssistRefused = AssistState(assist.Refused)
)

// String returns the name of the state in the control API.
func (s AssistState) String() string { return [...]string{"", "on", "off", "refused"}[s] }

// NodeIDMemory tells an attachment's next use that its Z-Wave stick has confirmed 16-bit node IDs.
type NodeIDMemory = nodeids.Memory

func (u *Use) assistConfig() assist.Config {
	return assist.Config{Port: partPort{u}, Program: u.programSink, Output: u.sink().Sink, Slept: u.slept, Log: u.log}
}
