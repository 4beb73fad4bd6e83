package attachments

import (
	"maps"
	"path/filepath"
	"slices"
	"strings"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/cmd/serialspan/internal/agent/consumer/tcpports"
	"github.com/serialspan/serialspan/cmd/serialspan/internal/agent/state"
	"github.com/serialspan/serialspan/registry"
)

// linksFile stores the device to which each link of a linkBook has last led.
const linksFile = "attachment-links.json"

// linkBook recognises a device's PTY after the device was renamed. It covers the PTYs that commands and the web UI have
// created in the default directory.
type linkBook struct {
	set     *Set
	holders *state.File[map[string]tcpports.Holder]
}

func openLinkBook(set *Set) linkBook {
	const loss = "Attach in the web UI gives a renamed device a second PTY"
	return linkBook{set, state.Open[map[string]tcpports.Holder](set.dir, linksFile, loss, set.log)}
}

// ptys returns the PTYs in the default directory.
func (b linkBook) ptys() []client.Attachment {
	dir := filepath.Clean(b.set.defaultDir())
	return slices.DeleteFunc(b.set.List(), func(a client.Attachment) bool { return a.Kind != client.KindPTY || filepath.Dir(a.Where) != dir })
}

// update records the devices of the current PTYs. A PTY that has lost its device keeps its record.
func (b linkBook) update() {
	before, now := b.holders.Get(), map[string]tcpports.Holder{}
	for _, a := range b.ptys() {
		if a.Origin != client.OriginCommand {
			continue
		}
		if device, err := b.set.deviceOf(a.Device); err == nil {
			now[a.Where] = tcpports.HolderOf(device)
		} else if holder, ok := before[a.Where]; ok {
			now[a.Where] = holder
		}
	}
	b.holders.Set(func(stored map[string]tcpports.Holder) (map[string]tcpports.Holder, bool) {
		return now, !maps.Equal(stored, now)
	})
}

// choose returns the link of the device's own PTY, and that PTY. If there is none, it returns the usual link, unless
// another attachment has that.
func (b linkBook) choose(usual string, device registry.Status) (link string, existing client.Attachment) {
	holders := b.holders.Get()
	for _, a := range b.ptys() {
		_, err := b.set.deviceOf(a.Device)
		holder, hasHolder := holders[a.Where]
		isOwn := b.set.mayStandFor(a, device) && (err == nil || (hasHolder && holder.Is(device)))
		hasLabels := strings.Contains(a.Device, "=")                                 // it may lead to a different device tomorrow
		if isOwn && !hasLabels && !a.ReadOnly && (existing.ID == "" || err != nil) { // prefer the one whose program has lost the device
			existing = a
		}
	}

	switch {
	case existing.ID != "":
		return existing.Where, existing
	case slices.ContainsFunc(b.set.Places(), func(a client.Attachment) bool { return a.Where == usual }):
		return usual + "-" + device.Owner.Short(), existing
	}
	return usual, existing
}
