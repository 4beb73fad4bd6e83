package doctor

import (
	"bufio"
	"fmt"
	"io"
	"net"
	"os"
	"runtime"
	"runtime/debug"
	"strconv"
	"strings"
	"time"

	"github.com/serialspan/serialspan/mesh"
	"github.com/serialspan/serialspan/mesh/system"
)

// fallbackBuildDate is used if the build has no date. It is the date on which this line was written.
const fallbackBuildDate = "2026-11-01T00:00:00Z"

// inspectHost collects facts about this host without the agent. It skips anything that it cannot read.
func inspectHost(built string) hostFacts {
	m := hostFacts{early: timeBeforeBuild(time.Now(), built), isMac: runtime.GOOS == "darwin"}
	_, err := net.InterfaceByName("kubespan")
	m.kubeSpan = err == nil

	for _, path := range []string{"/proc/self/net/udp", "/proc/self/net/udp6"} {
		if f, err := os.Open(path); err == nil {
			m.sockets = append(m.sockets, readSockets(f)...)
			f.Close()
		}
	}
	for i, s := range m.sockets {
		if s.port == kubeSpanPort {
			m.sockets[i].holder = holderOf("/proc", "/sys", s.inode)
		}
	}

	m.clock = readHardwareClock("/sys", "/proc", built)
	if text, err := os.ReadFile("/proc/self/uid_map"); err == nil {
		m.userNamespace = inUserNamespace(string(text))
	}
	return m
}

// timeBeforeBuild returns how far now is before this program's build date, or 0 if now is later. A clock that
// shows a time before the build date must be wrong.
func timeBeforeBuild(now time.Time, built string) time.Duration {
	date := built
	if info, ok := debug.ReadBuildInfo(); ok && date == "" {
		for _, setting := range info.Settings {
			if setting.Key == "vcs.time" {
				date = setting.Value
			}
		}
	}
	buildDate, err := time.Parse(time.RFC3339, date)
	if err != nil {
		buildDate, _ = time.Parse(time.RFC3339, fallbackBuildDate) // cannot fail: the constant is valid
	}
	return max(0, buildDate.Sub(now))
}

// inodeField is the index of the inode number in a row of /proc/net/udp.
const inodeField = 9

// readSockets reads the format of /proc/net/udp, proc_pid_net(5): the second field is
// ADDRESS:PORT in hexadecimal, the last is the number of dropped datagrams. It skips other
// rows.
func readSockets(r io.Reader) []udpSocket {
	var all []udpSocket
	for rows := bufio.NewScanner(r); rows.Scan(); {
		fields := strings.Fields(rows.Text())
		if len(fields) < 3 {
			continue
		}

		_, hex, _ := strings.Cut(fields[1], ":")
		port, err := strconv.ParseUint(hex, 16, 16)
		if err != nil {
			continue
		}
		drops, err := strconv.ParseUint(fields[len(fields)-1], 10, 64)
		if err != nil {
			continue
		}

		s := udpSocket{port: uint16(port), drops: drops}
		if len(fields) > inodeField {
			s.inode, _ = strconv.ParseUint(fields[inodeField], 10, 64)
		}
		all = append(all, s)
	}
	return all
}

// listUDP returns the command that lists the programs with UDP ports.
func listUDP() string {
	switch runtime.GOOS {
	case "windows":
		return "netstat -ano -p udp"
	case "darwin":
		return "lsof -nP -iUDP"
	}
	return "ss -ulpn"
}

// tryListen opens the UDP port and closes it again.
func tryListen(address string) error {
	socket, err := mesh.ListenUDP(address)
	if err != nil {
		return err
	}
	return socket.Close()
}

// tryState checks that the state directory is writable, by creating and removing a file. A missing directory
// is not an error, because the agent creates it.
func tryState(dir string) error {
	if _, err := os.Stat(dir); os.IsNotExist(err) {
		return nil
	}
	if err := system.MakePrivateDir(dir); err != nil { // on Windows, this also checks the directory's permissions
		return err
	}
	f, err := os.CreateTemp(dir, ".doctor.*")
	if err != nil {
		return fmt.Errorf("write to state directory: %w", err)
	}
	f.Close()
	return os.Remove(f.Name())
}
