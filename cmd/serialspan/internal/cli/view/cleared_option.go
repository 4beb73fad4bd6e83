package view

import "github.com/serialspan/serialspan/bridge/client"

// ClearedOption describes the result of "publish --clear": the old value of the key, and the one now in effect.
func ClearedOption(key string, port client.SerialPort) string {
	if key == client.ClearKey {
		return "this host now has no key for the ESPHome device"
	}

	now := "not set"
	for k, s := range port.AllSettings() {
		if k == key && s.Value != "" {
			now = s.Value + " (by " + s.By + ")"
		}
	}

	if old := port.Changes.ClearedValue; old != "" {
		return "cleared " + key + ", which was " + old + "; it is now " + now
	}
	return "publish had not set " + key + "; it is still " + now
}
