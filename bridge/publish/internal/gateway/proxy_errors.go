package gateway

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/serialspan/serialspan/bridge/esphome"
	"github.com/serialspan/serialspan/registry/naming"
)

// maxListedPorts limits the ports that an error lists.
const maxListedPorts = 12

var errWasReset = errors.New("the ESPHome device has no encryption key any more, so it was reset or replaced")

// IsMistake reports whether an ESPHome device has refused the key or the port's name. Waiting does not help then.
func IsMistake(err error) bool {
	mistakes := []error{esphome.ErrNeedsKey, esphome.ErrWrongKey, esphome.ErrHasNoKey, errWasReset, esphome.ErrNoPort}
	return slices.ContainsFunc(mistakes, func(mistake error) bool { return errors.Is(err, mistake) })
}

// isProxyRefusal reports whether an ESPHome device has refused a connection in a way that each retry repeats. Such a
// connection ends with a reset. An orderly close would block its local port for a minute; see sourcePorts.
func isProxyRefusal(err error) bool {
	return IsMistake(err) || errors.Is(err, esphome.ErrInUse) || errors.Is(err, esphome.ErrUnplugged)
}

// explainProxy adds the next step to an error of an esphome.Proxy. ports are those that the device has listed.
func explainProxy(reason error, spec Spec, ports []string) *AwayError {
	publish := "serialspan publish " + naming.ShellWord(spec.Name)
	giveKey := "save its api.encryption.key in a file, and run: " + publish + " --key-file FILE"
	forgetKey := "to use it without a key, run: " + publish + " --clear key-file"
	if spec.KeyFile != "" {
		giveKey = "save its api.encryption.key in " + spec.KeyFile
		forgetKey = "to use it without a key, remove key_file from its rule"
	}

	e := &AwayError{Cause: reason.Error(), reason: reason}
	switch reason {
	case esphome.ErrNeedsKey, esphome.ErrWrongKey:
		e.Next = giveKey
	case esphome.ErrHasNoKey:
		e.Next = "check the address, and add api.encryption to its configuration; " + forgetKey
	case errWasReset:
		e.Next = "check the address, and give the device its key again; " + forgetKey
	case esphome.ErrTooOld:
		e.Next = "update ESPHome on it"
	case esphome.ErrInUse:
		e.IsRefusal = true
		e.Next = "stop using the port in Home Assistant or on another host; a client that has vanished keeps it for 150 s"
	case esphome.ErrNoPort:
		e.Next = listPorts(spec, ports)
	case esphome.ErrUnplugged:
		e.Next = "plug the adapter into the ESPHome device"
	case esphome.ErrNotOpened, esphome.ErrGoodbye:
		e.Next = "if this lasts, check its log"
	default:
		e.Cause = "the gateway does not speak ESPHome's API: " + reason.Error()
		e.Next = "check the port number"
	}
	return e
}

func listPorts(spec Spec, ports []string) string {
	if len(ports) == 0 {
		return "add serial_proxy or zwave_proxy to its configuration"
	}

	var addresses []string
	for _, name := range ports[:min(len(ports), maxListedPorts)] {
		spec.Gateway.Port = name
		addresses = append(addresses, spec.Gateway.String())
	}
	if more := len(ports) - len(addresses); more > 0 {
		addresses = append(addresses, fmt.Sprintf("or one of %d more", more))
	}
	return "use one of its ports: " + strings.Join(addresses, ", ")
}
