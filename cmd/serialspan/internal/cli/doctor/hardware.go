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

// hardwareClock is the state of the real-time clock (RTC), which runs while the host is off.
type hardwareClock struct {
	known   bool          // sysfs could be read
	present bool          // the host has an RTC
	virtual bool          // the host is a virtual machine, and gets its time from the hypervisor
	reading time.Time     // the RTC's time; zero if it could not be read
	early   time.Duration // how far reading is behind the build date; 0 if it is not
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
			continue // the read fails if the clock lost its time because of an empty battery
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
		What: "user namespace",
		Evidence: "root in this container is not root on the host: " +
			"kernel hot-plug events are not delivered, and NET_ADMIN has no effect on the host's network",
		Do: "run the agent without a user namespace (hostUsers: true in Kubernetes); " +
			"until then, it finds new sticks by polling, which is slightly slower",
		Hint: true,
	}}
}

// inUserNamespace reports whether text, the content of /proc/self/uid_map, belongs to a process in a user
// namespace. Outside a user namespace, the file has a single row that maps every ID to itself. See
// user_namespaces(7).
func inUserNamespace(text string) bool {
	return !slices.Equal(strings.Fields(text), []string{"0", "0", "4294967295"})
}

// PortHolder describes the process that is using the UDP port of address. It returns "" if that is not known.
func PortHolder(address string) string { return inspectHost("").holder(portOf(address)) }

// holder describes the process that is using a UDP port. It returns "" if that is not known.
func (m hostFacts) holder(port string) string {
	for _, s := range m.sockets {
		if strconv.Itoa(int(s.port)) == port {
			return holderOf("/proc", "/sys", s.inode)
		}
	}
	return ""
}

// holderOf describes the user of the socket with the given inode number. It searches the file descriptors of
// all processes. If no process has the socket, it probably belongs to the kernel, usually to a WireGuard
// interface. holderOf returns "" if it cannot tell, because only root can see the descriptors of other users'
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
			sawAllProcesses = sawAllProcesses && errors.Is(err, fs.ErrNotExist) // ErrNotExist only means that the process has exited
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
