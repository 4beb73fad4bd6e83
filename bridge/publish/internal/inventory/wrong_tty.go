package inventory

import (
	"path/filepath"
	"strings"

	"github.com/serialspan/serialspan/bridge/profile"
)

// A tty's number depends on the order in which the adapters were plugged in. So a command that was copied from a recipe
// can hit a stick that is in use, and would take it from its programs. Such a command is refused.

// UsedDevices keeps a command from renaming a device that programs have used. It needs the same lock as its Inventory.
type UsedDevices struct{ Inventory *Inventory }

// MarkRead records that a read-only program has opened a device. Unlike Inventory.MarkOpened, this is not saved,
// and does not keep other hosts from changing the name.
func (u UsedDevices) MarkRead(name string) {
	v := u.Inventory
	if s := v.sticks.byKey[v.sticks.holder(name)]; s != nil {
		s.readAs = name
	}
}

// refuseRenameByTTY returns an error if a command would rename a device that programs have used, although its argument
// what gives only the tty of the port c.
func (u UsedDevices) refuseRenameByTTY(what string, c profile.Candidate, newName string) error {
	v := u.Inventory
	s := v.sticks.find(c)
	if s == nil || !s.isPublished || s.Name == "" || v.withholds(s) {
		return nil
	}

	isRename := newName != "" && newName != s.Name
	isUsed := s.Opened || s.readAs == s.Name
	if !isRename || !isUsed || what == s.Name || !isTTYOf(what, c) {
		return nil
	}
	return v.Snapshot().RenameByTTYError(c.Path, s.Name, newName)
}

// isTTYOf reports whether what, which selects the port c, is the name or path of its tty. A link, such as those in
// /dev/serial/by-id, and a gateway's address say which device is meant.
func isTTYOf(what string, c profile.Candidate) bool {
	if profile.IsGateway(c.Path) || strings.HasPrefix(c.Path, "/dev/serial/") {
		return false
	}
	return strings.EqualFold(filepath.Base(what), filepath.Base(c.Path)) // Windows ignores the case of COM3
}
