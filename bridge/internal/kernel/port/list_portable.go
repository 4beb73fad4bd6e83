//go:build unix && (!linux || portable)

package port

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"

	"golang.org/x/sys/unix"
)

// portName matches the names of ports in /dev on macOS, FreeBSD and Linux. It leaves out the second name
// that macOS and FreeBSD have for each port. That name is for incoming calls, and opening it waits for a
// carrier.
var portName = regexp.MustCompile(`^(cu\..+|cua[uU][0-9]+(\.[0-9]+)?|tty(USB|ACM)[0-9]+)$`)

// builtIn lists the internal ports of a Mac, with the reason to skip each.
var builtIn = map[string]Skip{
	"cu.Bluetooth-Incoming-Port": SkipNoHardware, "cu.BLTH": SkipNoHardware,
	"cu.debug-console": SkipConsole, "cu.wlan-debug": SkipConsole,
}

// List returns the serial ports of this host, sorted by name. It knows only their paths, and opens none.
func List() ([]Candidate, error) { return listIn("/dev") }

func listIn(dev string) ([]Candidate, error) {
	entries, err := os.ReadDir(dev)
	if err != nil {
		return nil, fmt.Errorf("list serial ports: %w", err)
	}
	var found []Candidate
	for _, entry := range entries {
		if name := entry.Name(); portName.MatchString(name) {
			found = append(found, Candidate{Path: filepath.Join(dev, name), Name: name, Skip: builtIn[name]})
		}
	}
	slices.SortFunc(found, func(a, b Candidate) int { return compareNatural(a.Name, b.Name) })
	return found, nil
}

// Look checks the permissions of a tty, without opening it. Errors: fs.ErrNotExist, fs.ErrPermission.
func Look(path string) error { return openError(path, unix.Access(path, unix.R_OK|unix.W_OK)) }

// WhyUsersUnseen returns why Look can miss a program that has a port open.
func WhyUsersUnseen() string {
	return "on this system SerialSpan can only detect programs that lock their port"
}

// usedByOther and lockedByOther find nothing: only an open shows whether another program has the tty.
func usedByOther(string) error   { return nil }
func lockedByOther(string) error { return nil }

func permissionHint(string, error) string {
	return "run the agent as root, or let its user read and write the port"
}
