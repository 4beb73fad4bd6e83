//go:build unix

package configs

import (
	"path/filepath"
	"regexp"
	"runtime"

	"github.com/serialspan/serialspan/mesh/system"
)

// schemaPath is where the packages install the JSON Schema.
const schemaPath = "/usr/share/serialspan/serialspan.schema.json"

// The system-specific parts of the initial configuration file.
const (
	starterHead     = "# yaml-language-server: $schema=" + schemaPath + "\n"
	starterSecret   = "keep its mode at 0600"
	starterExamples = `#    - {match: {path: /dev/ttyS1}, name: "{{.Node}}-meter", line: 9600e71}
attachments:
#  - {device: garage-zwave, pty: {link: /run/serialspan/zwave, mode: "0660", group: dialout}}
#  - {device: garage-zwave, tcp: "127.0.0.1:6639"}
`
)

// usbPortPath matches the values of match.port, which usbPortForm describes.
var usbPortPath = regexp.MustCompile(`^[0-9]+-[0-9]+(\.[0-9]+)*$`)

const usbPortForm = `a USB port path such as "1-1.2"`

// portPathForm describes the paths that isPortPath accepts, for error messages.
const portPathForm = "an absolute path such as /dev/ttyS1"

// portPath returns the usual spelling of a serial port's path.
func portPath(text string) string { return text }

func isPortPath(path string) bool { return filepath.IsAbs(path) }

// isOwn reports whether a file belongs to this user or to root.
func isOwn(path string) bool {
	owner := system.Owner(path)
	return owner == 0 || owner == system.User()
}

// readTrusted reads a configuration file.
func readTrusted(file string) ([]byte, error) { return readBounded(file) }

func defaultLinkDirs() []string {
	if runtime.GOOS != "linux" {
		return nil
	}
	return []string{"/dev/serialspan", "/run/serialspan"}
}

// checkControlOfSystem reports the keys of the control section that this operating system does not support.
func (c *Config) checkControlOfSystem(p *places) {
	if runtime.GOOS != "linux" && len(c.Control.LinkDirs) > 0 {
		p.report("control.link_dirs", "has no effect on this system, where attachments do not create links").advise("remove it")
	}
}
