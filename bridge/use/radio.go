package use

import (
	"github.com/serialspan/serialspan/bridge/use/internal/assist"
	"github.com/serialspan/serialspan/bridge/use/internal/nodeids"
)

// AssistState says whether a use with session.AssistBoth or session.AssistZigbee acknowledges the frames of its program.
type AssistState = assist.State

// The values of AssistState.
const (
	AssistNone    = assist.None
	AssistOn      = assist.On
	AssistOff     = assist.Off
	AssistRefused = assist.Refused
)

// NodeIDMemory tells an attachment's next use that its Z-Wave stick has confirmed 16-bit node IDs.
type NodeIDMemory = nodeids.Memory

func (u *Use) assistConfig() assist.Config {
	return assist.Config{Port: partPort{u}, Program: u.programSink, Output: u.sink().Sink, Slept: u.slept, Log: u.log}
}
