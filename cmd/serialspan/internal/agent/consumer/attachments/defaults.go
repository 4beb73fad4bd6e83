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

// LinkFor returns the default path of the symbolic link for a device. The link is in a directory that
// contains only such links, so that the directory can be mounted into a container.
func (s *Set) LinkFor(device string) string {
	name, _, _ := strings.Cut(device, "@")
	name = strings.NewReplacer("/", "-", "=", "-", ",", "-").Replace(name)
	return filepath.Join(s.defaultDir(), name)
}

// withLink returns spec with the placeholder client.UsualLink replaced by the default path.
func (s *Set) withLink(spec client.AttachmentSpec) client.AttachmentSpec {
	if spec.USB.Link == client.UsualLink {
		spec.USB.Link = s.LinkFor(spec.Device)
	}
	return spec
}

// defaultDir returns the first directory of control.link_dirs. If the agent may not write there, it
// returns a directory next to the control socket.
func (s *Set) defaultDir() string {
	if dirs := s.control.LinkDirs; len(dirs) > 0 && (os.Geteuid() == 0 || system.MayWrite(dirs[0])) {
		return dirs[0]
	}
	return filepath.Join(filepath.Dir(s.control.Socket), "devices")
}

// defaultAccess returns the default mode and group of an attachment. They grant access to the group
// that may use this host's own serial ports, if the user is in that group. Otherwise it returns zero
// values.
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
