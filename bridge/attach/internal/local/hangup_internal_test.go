package local

import (
	"testing"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/bridge/use"
)

func TestHangupOf(t *testing.T) {
	const address = "127.0.0.1:2000"
	file := client.File{Link: "/run/lab"}
	for spec, want := range map[client.AttachmentSpec]use.Hangup{
		{PTY: file}:                    use.HangupAuto,
		{Unix: file}:                   use.HangupAuto,
		{RFC2217: address}:             use.HangupAuto,
		{TCP: address, Hangup: "auto"}: use.HangupAuto,
		{TCP: address, Hangup: client.HangupOutage}: use.HangupOutage,
		{TCP: address, Hangup: client.HangupReplug}: use.HangupReplug,
		{TCP: address, Hangup: client.HangupNever}:  use.HangupNever,
		{PTY: file, Assist: client.AssistZWave}:     use.HangupOutage,
		{Modbus: address}:                           use.HangupOutage,
		{USB: file}:                                 use.HangupOutage,
	} {
		if got := hangupOf(spec); got != want {
			t.Errorf("%+v: got %v, want %v", spec, got, want)
		}
	}
}
