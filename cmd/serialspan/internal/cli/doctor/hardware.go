package doctor

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"
)

// hardwareClock is the state of the clock that runs while the machine is off.
type hardwareClock struct {
	known   bool          // sysfs could be read
	present bool          // the machine has one
	virtual bool          // it is a virtual machine, which gets its time from the host
	reading time.Time     // zero: the clock could not be read
	early   time.Duration // how far shows is before the date of this program; 0: not at all
}

// readHardwareClock reads the clocks in /sys/class/rtc.
func readHardwareClock(sys, proc, built string) (c hardwareClock) {
	if _, err := os.Stat(filepath.Join(sys, "class")); err != nil {
		return c
	}
	c.known = true
	flags, _ := os.ReadFile(filepath.Join(proc, "cpuinfo"))
	c.virtual = strings.Contains(string(flags), " hypervisor")
	clocks, _ := filepath.Glob(filepath.Join(sys, "class/rtc/rtc*"))
	c.present = len(clocks) > 0
	for _, clock := range clocks {
		text, err := os.ReadFile(filepath.Join(clock, "since_epoch"))
		if err != nil {
			continue // the clock has no time at all, since its battery is empty
		}
		if seconds, err := strconv.ParseInt(strings.TrimSpace(string(text)), 10, 64); err == nil {
			c.reading = time.Unix(seconds, 0).UTC()
			c.early = timeBeforeBuild(c.reading, built)
			break
		}
	}
	return c
}

func checkHardwareClock(p facts) []Finding {
	const after = "after a power failure, the clock is wrong until NTP sets it; SerialSpan still works, but TLS fails in other programs"
	c := p.host.clock
	f := Finding{What: "hardware clock", Hint: true}
	switch {
	case !c.known, !c.present && c.virtual:
		return nil
	case !c.present:
		f.Evidence = "this host has none: " + after
		f.Do = "use an NTP server that needs neither TLS nor DNS, such as one from DHCP option 42; or add a clock module"
	case c.reading.IsZero():
		f.Evidence = "it cannot be read: " + after
		f.Do = "set it (hwclock --systohc); replace its battery if it loses the time again"
	case c.early > 0:
		f.Evidence = fmt.Sprintf("it shows %s: %s", c.reading.Format(time.DateOnly), after)
		f.Do = "set it (hwclock --systohc); replace its battery if it loses the time again"
	default:
		return nil
	}
	return []Finding{f}
}

// checkContainer reports what doesn't work for an agent in a container.
func checkContainer(p facts) []Finding {
	if !p.host.userNamespace {
		return nil
	}
	return []Finding{{
		What: "user namespace", Evidence: "root in this container is not root on the host: kernel hot-plug events are not delivered, and NET_ADMIN has no effect on the host's network",
		Do: "run the agent without a user namespace (hostUsers: true in Kubernetes); until then, it finds new sticks by polling, which is slightly slower", Hint: true,
	}}
}

// inUserNamespace takes the text of /proc/self/uid_map, user_namespaces(7). Outside of a user
// namespace it is a single row that maps all numbers to themselves.
func inUserNamespace(text string) bool {
	return !slices.Equal(strings.Fields(text), []string{"0", "0", "4294967295"})
}

// PortHolder returns who uses the UDP port of an address, "" if that is not known.
func PortHolder(address string) string { return inspectHost("").holder(portOf(address)) }

// holder returns who uses a UDP port, "" if that is not known.
func (m hostFacts) holder(port string) string {
	for _, s := range m.sockets {
		if strconv.Itoa(int(s.port)) == port {
			return holderOf("/proc", "/sys", s.inode)
		}
	}
	return ""
}

// holderOf returns who uses the socket with this inode number, "" if that is not known. A
// process has the socket among its descriptors. A socket without a process belongs to the
// kernel: to a WireGuard interface. Only root can see the descriptors of other users'
// processes.
func holderOf(proc, sys string, inode uint64) string {
	if inode == 0 {
		return ""
	}
	target := fmt.Sprintf("socket:[%d]", inode)
	sawAllProcesses := true
	processes, _ := filepath.Glob(filepath.Join(proc, "[0-9]*"))
	for _, process := range processes {
		descriptors, err := os.ReadDir(filepath.Join(process, "fd"))
		if err != nil {
			sawAllProcesses = sawAllProcesses && errors.Is(err, fs.ErrNotExist) // the process has just ended
			continue
		}
		for _, d := range descriptors {
			if link, err := os.Readlink(filepath.Join(process, "fd", d.Name())); err == nil && link == target {
				name, _ := os.ReadFile(filepath.Join(process, "comm"))
				return fmt.Sprintf("taken by process %s, %s", filepath.Base(process), cmp.Or(strings.TrimSpace(string(name)), "name unknown"))
			}
		}
	}
	if !sawAllProcesses || len(processes) == 0 {
		return ""
	}
	if links := wireGuardLinks(sys); len(links) > 0 {
		return "not held by any visible process: probably by the WireGuard interface " + strings.Join(links, " or ")
	}
	return "not held by any visible process: probably by the kernel or another container"
}

// wireGuardLinks returns the names of the WireGuard interfaces.
func wireGuardLinks(sys string) []string {
	var names []string
	links, _ := filepath.Glob(filepath.Join(sys, "class/net/*/uevent"))
	for _, link := range links {
		if text, err := os.ReadFile(link); err == nil && strings.Contains(string(text), "DEVTYPE=wireguard") {
			names = append(names, filepath.Base(filepath.Dir(link)))
		}
	}
	return names
}
