package configs

import (
	"path/filepath"
	"regexp"
	"strings"

	"github.com/serialspan/serialspan/mesh/spelling"
	"github.com/serialspan/serialspan/mesh/system"
)

// The system-specific parts of the initial configuration file.
const (
	starterHead     = ""
	starterSecret   = "keep it private"
	starterExamples = `#    - {match: {path: COM1}, name: "{{.Node}}-meter", line: 9600e71}
attachments:
#  - {device: lab-esp32, rfc2217: "127.0.0.1:7000"}
#  - {device: garage-zwave, tcp: "127.0.0.1:6639"}
`
)

// usbPortPath matches the values of match.port, which usbPortForm describes.
var usbPortPath = regexp.MustCompile(`^COM[0-9]+$`)

const usbPortForm = portPathForm

// portPathForm describes the paths that isPortPath accepts, for error messages.
const portPathForm = "a COM port such as COM5"

// portPath returns the usual spelling of a serial port's path.
func portPath(text string) string {
	name, _ := spelling.COMPort(text)
	return name
}

func isPortPath(path string) bool {
	name, ok := spelling.COMPort(path)
	return ok && name == path
}

// isOwn reports whether only this user and administrators can change a file.
func isOwn(path string) bool { return system.CheckTrusted(path) == nil }

// readTrusted reads a configuration file. For the system-wide file, it first checks who can change the
// file and its directory, since any user can create that directory before an administrator does.
func readTrusted(file string) ([]byte, error) {
	if dir := filepath.Dir(file); strings.EqualFold(dir, system.ConfigDir()) {
		for _, path := range [...]string{dir, file} {
			if err := system.CheckTrusted(path); err != nil {
				return nil, err
			}
		}
	}
	return readBounded(file)
}

func defaultLinkDirs() []string { return nil }

// checkControlOfSystem reports the keys of the control section that this operating system does not support.
func (c *Config) checkControlOfSystem(p *places) {
	if len(c.Control.LinkDirs) > 0 {
		p.report("control.link_dirs", "has no effect on Windows, where attachments do not create links").advise("remove it")
	}
	if c.Control.Mode != 0 && c.Control.Mode != 0o660 {
		p.report("control.mode", "has no effect on Windows").advise("remove it, and set a user or group in control.group")
	}
}
