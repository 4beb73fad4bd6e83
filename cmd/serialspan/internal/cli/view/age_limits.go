package view

import (
	"fmt"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/bridge/profile"
	"github.com/serialspan/serialspan/registry/naming"
)

// AgeLimitNotes says where a publish command that changes an age limit has less effect than the user may expect.
// port is the response to request.
func AgeLimitNotes(request client.PublishRequest, port client.SerialPort) (notes []string) {
	both, toDevice := port.StaleLimits.MaxStale, port.StaleLimits.MaxStaleToDevice
	publish := "run: serialspan publish " + naming.ShellWord(port.Device)

	setsOnlyToDevice := request.MaxStaleToDevice > 0 && request.MaxStale == 0
	if setsOnlyToDevice && isLimitOfUser(both) {
		next := publish + " --max-stale off"
		if both.By != client.ByCommand {
			next = "remove that key from " + both.By
		}
		notes = append(notes, fmt.Sprintf("max_stale still drops the device's data after %s; to get every report, %s", both.Value, next))
	}

	gateway, err := profile.ParseGateway(port.Path)
	isOverTCP := err == nil && gateway.Network == "tcp" // a UNIX socket is never reset
	if request.MaxStaleToDevice > 0 && isOverTCP {
		notes = append(notes, "behind a gateway, max_stale_to_device cannot keep every report: "+
			"cancelling a late command resets the connection, which loses the reports that the gateway has queued")
	}

	setsOnlyBoth := request.MaxStale > 0 && request.MaxStaleToDevice == 0
	if setsOnlyBoth && toDevice.Value != "" && toDevice.Value != both.Value {
		next := publish + " --max-stale-to-device " + both.Value
		if toDevice.By != client.ByCommand {
			next = "remove that key from " + toDevice.By
		}
		notes = append(notes, fmt.Sprintf("max_stale_to_device is %s, and still decides for commands; to use %s for them too, %s",
			toDevice.Value, both.Value, next))
	}

	switch {
	case port.User == "":
	case request.MaxStale != 0 || request.Clear == "max_stale":
		notes = append(notes, port.Device+" is in use; restart its program to apply the new max_stale to the device's data, "+
			"and to the commands if the program has an assist")
	case request.MaxStaleToDevice != 0 || request.Clear == "max_stale_to_device":
		notes = append(notes, port.Device+" is in use; if its program has an assist, restart the program to apply the new limit")
	}
	return notes
}

// isLimitOfUser reports whether a command or a rule has set an age limit other than "off".
func isLimitOfUser(s client.PortSetting) bool {
	isLimit := s.Value != "" && s.Value != client.MaxStaleOff.String()
	return isLimit && s.By != client.ByProfile && s.By != client.ByDefault
}
