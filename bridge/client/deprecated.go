package client

import (
	"context"
	"io"

	"github.com/serialspan/serialspan/registry"
)

// This file keeps the names that programs written before 0.1.0 use. docs/reference/older-versions.md lists
// what such programs must still change.

// DeviceState is the state of a device. It is a number: String returns its text.
//
// Deprecated: Use registry.State.
type DeviceState = registry.State

// Hardware identifies a stick.
//
// Deprecated: Use registry.Hardware.
type Hardware = registry.Hardware

// AttachRequest asks for an attachment.
//
// Deprecated: Use AttachmentSpec.
type AttachRequest = AttachmentSpec

// PTYSpec is the link of a PTY, and who may open it.
//
// Deprecated: Use File.
type PTYSpec = File

// NodeSuspect is the state of a member that has just failed to respond.
//
// Deprecated: Use NodeSilent.
const NodeSuspect = NodeSilent

// The names of HTTP upgrades and of a header in the control API before 0.1.0.
//
// Deprecated: An agent refuses these upgrades. Use OpenPort and OpenMonitor.
const (
	UpgradeMonitor = "serialspan-monitor"
	UpgradePort    = "serialspan-port"
	ConsoleHeader  = "Serialspan-Console"
)

// LeftAlone is a tty that the agent publishes only if a rule names its path.
//
// Deprecated: Use SerialPort, whose Skip is the reason.
type LeftAlone struct {
	Path   string `json:"path"`
	Reason string `json:"reason"` // such as "console" or "no hardware"
}

// OpenRaw opens a device for reading and writing, and leaves its line settings unchanged.
//
// Deprecated: Use OpenPort.
func (c *Client) OpenRaw(ctx context.Context, device string, take Take) (io.ReadWriteCloser, error) {
	port, err := c.OpenPort(ctx, device, PortOptions{Take: take, Kind: KindConsole})
	if wrapper, ok := err.(*PortError); ok {
		return nil, AsError(wrapper)
	}
	if err != nil {
		return nil, err
	}
	return port, nil
}

func (a *StatusAnswer) fillDeprecated() {
	for _, d := range a.Devices {
		if d.NodeID == a.ID {
			a.Status.Devices++
		}
	}
}

func (a *DevicesAnswer) fillDeprecated() {
	for _, p := range a.Ports {
		if p.Skip != "" && p.Device == "" {
			a.LeftAlone = append(a.LeftAlone, LeftAlone{Path: p.Path, Reason: p.Skip})
		}
	}
}
