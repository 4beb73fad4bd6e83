package attach_test

import (
	"net"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/bridge/line"
	"github.com/serialspan/serialspan/bridge/profile"
	"github.com/serialspan/serialspan/bridge/session"
	"github.com/serialspan/serialspan/mesh/identity"
)

// With hupcl set explicitly in the rule, DTR and RTS drop when a client that negotiated RFC 2217 closes normally.
// They must not drop in any other case.
func TestHUPCLOfRFC2217(t *testing.T) {
	written, twice := profile.Rule{HUPCL: line.DriveOn}, []string{"none", "dtr+rts", "none"}
	for name, c := range map[string]struct {
		rule  profile.Rule
		busy  profile.Busy
		steps string
		want  []string
	}{
		"two clients in turn":    {written, "", "open close pause open close", twice},
		"without a pause":        {written, "", "open close open close", twice},
		"shared, in turn":        {written, profile.BusyShare, "open close pause open close", twice},
		"shared, without pause":  {written, profile.BusyShare, "open close open close", twice},
		"shared, one stays":      {written, profile.BusyShare, "open open close", nil},
		"RTS fixed":              {profile.Rule{HUPCL: line.DriveOn, RTS: line.DriveOff}, "", "open close open", []string{"none", "dtr"}},
		"a board's default":      {profile.Rule{Kind: "board"}, "", "open close", nil},
		"plain Telnet":           {written, "", "telnet close", nil},
		"kicked by a client":     {written, "", "open open", nil},
		"kicked by another host": {written, "", "open take close", nil},
		"hung up":                {written, "", "open remove close", nil},
		"detached":               {written, "", "open detach close", nil},
	} {
		t.Run(name, func(t *testing.T) {
			spec := client.AttachmentSpec{Device: "lab", RFC2217: "127.0.0.1:0", Busy: c.busy}
			onVirtualFixtureWith(t, c.rule, spec, func(t *testing.T, b *virtualFixture) {
				var conn net.Conn
				for step := range strings.FieldsSeq(c.steps + " pause") {
					switch step {
					case "open":
						conn = b.connect()
						mustWrite(t, conn, []byte(willComPort))
						readUntil(t, conn, "\xff\xfa\x2c\x6b") // NOTIFY-MODEMSTATE
					case "telnet":
						conn = b.connect()
						mustWrite(t, conn, []byte("\xff\xfc\x2cx")) // WONT COM-PORT
					case "close":
						_ = conn.Close()
					case "pause":
						time.Sleep(6 * time.Second) // longer than the wait for a reply
					case "take":
						if _, err := b.bridge.TryOwner(identity.NodeID{2}, session.Open{Device: "lab"}); err != nil {
							t.Fatal(err)
						}
					case "remove":
						b.publisher.EndPeer(b.publisher.Sessions()[0].Peer, session.CloseError{Code: session.CodeRemoved})
					case "detach":
						if err := b.attacher.Detach(b.status().ID); err != nil {
							t.Fatal(err)
						}
					}
					synctest.Wait()
				}

				if problems := b.publisher.Problems(); len(problems) > 0 {
					t.Errorf("problems = %q, want none", problems)
				}

				var have []string
				for _, happened := range (virtualStick{b.bridge}).port().Happened() {
					_, what, _ := strings.Cut(happened, " ")
					have = append(have, what)
				}
				if !slices.Equal(have, c.want) {
					t.Errorf("the outputs were set to %q, want %q", have, c.want)
				}
			})
		})
	}
}
