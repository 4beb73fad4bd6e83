package local

import (
	"context"
	"errors"

	"github.com/serialspan/serialspan/bridge/internal/kinds"
	"github.com/serialspan/serialspan/bridge/use"
	"github.com/serialspan/serialspan/registry"
)

// ZWaveMemory remembers which device names lead to Z-Wave sticks. After a power cut, the registry does not have a device
// until its host is back. Its methods are safe for concurrent use.
type ZWaveMemory interface {
	WasZWave(device string) bool
	SetZWave(device string, is bool)
}

// rememberZWave returns config with lookups that keep memory up to date. Their errors say whether a Z-Wave stick is
// missing.
func rememberZWave(memory ZWaveMemory, config use.Config) use.Config {
	remembering := func(find lookup) lookup {
		return func(ctx context.Context, device string) (use.Target, error) {
			target, err := find(ctx, device)
			if kind := kindIn(target, err); kind != "" {
				memory.SetZWave(device, kinds.Of(kind).IsZWave)
			}
			if err != nil && memory.WasZWave(device) {
				err = zwaveError{err}
			}
			return target, err
		}
	}

	config.Resolve = remembering(config.Resolve)
	if config.Look != nil {
		config.Look = remembering(config.Look)
	}
	return config
}

// kindIn returns the device's kind from the result of a lookup, or "" if that does not have it.
func kindIn(target use.Target, err error) string {
	if away, ok := errors.AsType[*registry.AwayError](err); ok {
		return away.Device.Device.Kind
	}
	return target.Kind
}

// zwaveError is the error of a lookup for a name that last led to a Z-Wave stick.
type zwaveError struct{ error }

func (e zwaveError) Unwrap() error { return e.error }

// WasZWave is described at use.Config.Resolve.
func (zwaveError) WasZWave() bool { return true }
