// Package run is "serialspan run": it opens devices, starts a program, and acts as a proxy for that
// program towards our parent process. Signals, stops and the exit status pass through. The program stays
// in our process group and gets our standard files, so it uses the terminal directly.
//
// Run makes this process a subreaper and waits for all its children, so only one Run may be active.
package run

import (
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"sync"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/bridge/intercept"
)

// PortVariable is the environment variable with the path of the first device.
const PortVariable = "SERIALSPAN_PORT"

// Command is a program with its devices.
type Command struct {
	Devices []intercept.Device
	// Program is the program's name and arguments. {} and {NAME} in an argument are replaced by a device's path.
	// {{}} and {{NAME}} produce the literal texts {} and {NAME}.
	Program []string
}

// NewCommand validates a command line and returns its Command. Each element of links is PATH or NAME=PATH.
func NewCommand(names, links, program []string, take client.Take) (Command, error) {
	invalid := func(next, format string, args ...any) (Command, error) {
		return Command{}, client.Errorf(client.Invalid, next, "run: "+format, args...)
	}
	if len(names) == 0 || len(program) == 0 || slices.Contains(names, "") {
		return invalid("usage: serialspan run NAME -- PROGRAM ARGS...", "a device or the program is missing")
	}

	c := Command{Program: program}
	for i, name := range names {
		if slices.Contains(names[:i], name) {
			return invalid("list it only once", "device %q is listed twice", name)
		}
		c.Devices = append(c.Devices, intercept.Device{Name: name, Take: take})
	}

	for _, link := range links {
		d, path := c.deviceOfLink(link)
		if d == nil {
			return invalid("use --link NAME=PATH", "link %q does not match any of the devices", link)
		}
		absolute, err := filepath.Abs(path)
		switch {
		case path == "" || err != nil:
			return invalid("use an absolute path", "link %q has no valid path", link)
		case d.Link != "":
			return invalid("use one link per device", "device %q has two links", d.Name)
		case slices.ContainsFunc(c.Devices, func(d intercept.Device) bool { return d.Link == absolute }):
			return invalid("use a different link for each device", "two devices have the link %q", path)
		}
		d.Link = absolute
	}

	if len(names) > 1 && slices.ContainsFunc(program[1:], func(a string) bool { return a == "{}" || strings.HasSuffix(a, "={}") }) {
		return invalid("write {"+names[0]+"} or {"+names[1]+"}", "{} is ambiguous with several devices")
	}
	return c, nil
}

// deviceOfLink parses a value of --link, and returns its device and its path. The device is nil if none matches.
func (c Command) deviceOfLink(link string) (*intercept.Device, string) {
	for i := range c.Devices {
		for _, name := range c.namesOf(i) {
			if path, ok := strings.CutPrefix(link, name+"="); ok {
				return &c.Devices[i], path
			}
		}
	}
	if len(c.Devices) == 1 {
		return &c.Devices[0], link
	}
	return nil, ""
}

// namesOf returns the names by which arguments may refer to a device: the name as typed, and the name without
// @NODE if no other device has the same short name.
func (c Command) namesOf(device int) []string {
	typed := c.Devices[device].Name
	short, _, hasNode := strings.Cut(typed, "@")
	for i, d := range c.Devices {
		if other, _, _ := strings.Cut(d.Name, "@"); i != device && other == short {
			hasNode = false
		}
	}
	if hasNode {
		return []string{typed, short}
	}
	return []string{typed}
}

// arguments returns the program's name and arguments, with the placeholders replaced by the devices' paths.
func (c Command) arguments(paths []string) []string {
	pairs := []string{"{{}}", "{}"}
	if len(paths) == 1 {
		pairs = append(pairs, "{}", paths[0])
	}
	for i, path := range paths {
		for _, name := range c.namesOf(i) {
			pairs = append(pairs, "{{"+name+"}}", "{"+name+"}", "{"+name+"}", path)
		}
	}
	replacer, all := strings.NewReplacer(pairs...), slices.Clone(c.Program)
	for i := 1; i < len(all); i++ {
		all[i] = replacer.Replace(all[i])
	}
	return all
}

// withPort returns an environment with PortVariable set to path.
func withPort(environment []string, path string) []string {
	rest := slices.DeleteFunc(environment, func(v string) bool { return strings.HasPrefix(v, PortVariable+"=") })
	return append(rest, PortVariable+"="+path)
}

// Exit is an error that makes serialspan exit with the program's exit code, or with a shell's code for a failed start.
type Exit struct {
	Code int
	Err  error // why the program did not start; nil if it ran, and there is nothing to print
}

func (e *Exit) Error() string {
	if e.Err == nil {
		return fmt.Sprintf("exit status %d", e.Code)
	}
	return e.Err.Error()
}

// Notes returns a function that passes an error's text to print, unless it equals the previous text. This is
// needed because a program may retry a refused setting for ever.
func Notes(print func(format string, args ...any)) func(error) {
	var mu sync.Mutex
	last := ""
	return func(err error) {
		mu.Lock()
		defer mu.Unlock()
		if text := err.Error(); text != last {
			last = text
			print("%s", text)
		}
	}
}
