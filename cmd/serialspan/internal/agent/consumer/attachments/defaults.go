package attachments

import (
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/bridge/publish"
	"github.com/serialspan/serialspan/cmd/serialspan/internal/control"
	"github.com/serialspan/serialspan/mesh/system"
)

// Defaults for "serialspan attach NAME".

// LinkFor returns the link for a device if the user gives no place. It is in a folder that has
// only such links, so that the folder can be mounted into a container.
func (s *Set) LinkFor(device string) string {
	name, _, _ := strings.Cut(device, "@")
	name = strings.NewReplacer("/", "-", "=", "-", ",", "-").Replace(name)
	return filepath.Join(s.defaultDir(), name)
}

// withLink returns spec with the path that client.UsualLink stands for.
func (s *Set) withLink(spec client.AttachmentSpec) client.AttachmentSpec {
	if spec.USB.Link == client.UsualLink {
		spec.USB.Link = s.LinkFor(spec.Device)
	}
	return spec
}

// defaultDir returns the first folder of control.link_dirs. If the agent may not write there, it
// returns a folder beside the control socket.
func (s *Set) defaultDir() string {
	if dirs := s.control.LinkDirs; len(dirs) > 0 && (os.Geteuid() == 0 || system.MayWrite(dirs[0])) {
		return dirs[0]
	}
	return filepath.Join(filepath.Dir(s.control.Socket), "devices")
}

// defaultAccess returns mode and group of an attachment if the user gives none: the group that may
// use this machine's own serial ports, if the user is in it. Otherwise it returns zero values.
func defaultAccess(who control.Caller) (mode client.FileMode, group string) {
	name, id := publish.SerialGroup()
	mine, _ := os.Getgroups()
	switch {
	case name == "":
	case os.Geteuid() == 0 && (who.User == 0 || slices.Contains(who.Groups, id)), os.Geteuid() != 0 && slices.Contains(mine, id):
		return 0o660, name
	}
	return 0, ""
}
