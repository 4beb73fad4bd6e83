package publish_test

import (
	"errors"
	"slices"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/bridge/internal/bridgetest"
	"github.com/serialspan/serialspan/bridge/internal/kernel/port"
	"github.com/serialspan/serialspan/bridge/profile"
	"github.com/serialspan/serialspan/bridge/publish"
)

func TestVirtualStickIsNeverPublished(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		stick := bridgetest.USB("/dev/ttyUSB0", "0403", "6001", "0123ABCD", "3-1")
		stick.Skip = string(port.SkipVirtual)
		f := bridgetest.NewFixture(t, publish.Config{
			Policy: profile.Policy{Publish: profile.PublishAll, Rules: []profile.Rule{
				{Match: profile.Match{Path: stick.Path}, Name: "by-path"}, {Match: profile.Match{VID: "0403"}, Name: "by-id"},
			}},
			Ports: publish.Ports{Exists: func(path string) bool { return path == stick.Path }},
		}, stick)
		defer f.Close()
		if _, err := f.Publisher.Publish(t.Context(), stick.Path, profile.Choice{Name: "by-command"}); !errors.Is(err, client.Refused) {
			t.Errorf("Publish = %v, want Refused", err)
		}
		explains := func(p client.SerialPort) bool { return strings.Contains(p.Why, "virtual stick") }
		if all, ports := f.Published(), f.Publisher.Ports(); len(all) != 0 || !slices.ContainsFunc(ports, explains) {
			t.Errorf("published = %q and ports = %+v, want nothing published, and the virtual stick as the reason", all, ports)
		}
	})
}
