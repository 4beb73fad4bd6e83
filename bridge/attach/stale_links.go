package attach

import (
	"slices"

	"github.com/serialspan/serialspan/bridge/internal/pty"
)

// noteLink remembers the link of a new PTY, so that the next process can remove it after a kill.
// A link into a devpts of its own cannot lead to a stranger's PTY.
func (t *attachment) noteLink(tty *pty.PTY) {
	if link := t.link(); link.Devpts == "" {
		t.attacher.memory.noteLink(link.Path, MadeLink{Node: tty.Node(), User: link.User, Groups: link.Groups})
	}
}

// removeStaleLinksLocked removes the links that a killed process has left, except those to PTYs in
// the store. It runs before the first new PTY, which could get the number of one of them. mu is held.
func (a *Attacher) removeStaleLinksLocked() {
	a.usb.removeStale()
	var kept []string
	if a.config.Files != nil {
		kept = a.config.Files.Names()
	}
	wanted := map[string]bool{}
	for _, t := range a.attachments {
		if !t.isTTY() {
			continue
		}
		wanted[t.spec.Where()] = true
		if !slices.Contains(kept, keptName(t.spec)) {
			_ = t.link().RemoveStale("") // if this fails, so does the attachment, and its status says why
		}
	}
	for path, made := range a.memory.links() {
		if wanted[path] {
			continue
		}
		if err := (pty.Link{Path: path, User: made.User, Groups: made.Groups}).RemoveStale(made.Node); err != nil {
			a.config.Logger.Warn("could not remove the link of an earlier process; remove it, since it may lead to another program's terminal", "path", path, "err", err)
			a.staleLinks = append(a.staleLinks, staleLink{path, made.Node, err})
		}
		a.memory.forgetLink(path)
	}
}
