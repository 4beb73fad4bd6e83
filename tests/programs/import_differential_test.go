package programs

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"maps"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/serialspan/serialspan/tests/internal/lab"
	"github.com/serialspan/serialspan/tests/seeds"
	"github.com/serialspan/serialspan/tests/wait"
)

// TestImportDifferential runs random configurations under ser2net and, after import, under the agent. Listeners,
// termios settings and client handling must be the same, unless import warned about the difference.
func TestImportDifferential(t *testing.T) {
	t.Parallel()
	lab.NeedTools(t, "ser2net")
	host, secret := lab.NewNetwork(t, "edge").Host("edge"), lab.NewSecret(t)
	host.IP("address add fd00::2/64 dev eth0 nodad") // without it, getaddrinfo gives ser2net no IPv6 address
	rounds := 4
	if seeds.IsFresh(t) {
		rounds = 30
	}
	for seed := range seeds.Few(t, rounds) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) { compareWithSer2net(t, host, secret, seed) })
	}
}

func compareWithSer2net(t *testing.T, host *lab.Host, secret string, seed uint64) {
	dir, err := os.MkdirTemp("", "import") // t.TempDir may be too long for a socket path
	if err != nil {
		t.Fatal(err)
	}
	defer os.RemoveAll(dir)
	main, files, ports := newSer2netFiles(seed, dir)
	config, socket := filepath.Join(dir, "serialspan.yaml"), filepath.Join(dir, "s")
	files[config] = fmt.Sprintf("node: {name: edge, state_dir: state}\ncluster: {secret_file: %s}\nmesh: {lan: false}\ncontrol: {socket: %s}\ndevices:\n  publish: listed\n", secret, socket)
	for path, text := range files {
		if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}

	printed, err := host.Command(t.Context(), lab.Program(t), "--config", config, "import", "--write", main).CombinedOutput()
	defer func() {
		if t.Failed() {
			delete(files, config)
			t.Logf("files:\n%s\nimport printed:\n%s", strings.Join(slices.Collect(maps.Values(files)), "# another file\n"), printed)
		}
	}()
	hasOdd := slices.ContainsFunc(ports, func(p ser2netPort) bool { return p.isOdd })
	if exit, _ := errors.AsType[*exec.ExitError](err); hasOdd != (exit != nil && exit.ExitCode() == 1) {
		t.Fatalf("import returned %v; want exit status 1 only with an untranslatable connection (present: %t)", err, hasOdd)
	}

	var was, now map[int]portFacts
	var agentLog string
	t.Run("ser2net", func(t *testing.T) {
		s := startPortServer(t, host, dir, "ser2net", "-n", "-d", "-u", "-c", main)
		wait.For(t, "ser2net to listen", func() error {
			table, err := os.ReadFile(fmt.Sprintf("/proc/%d/net/tcp6", s.process.PID))
			if err == nil && !bytes.Contains(table, fmt.Appendf(nil, ":%04X ", ser2netLastPort)) {
				err = errors.New("its last port is not open")
			}
			return err
		})
		was = s.observeAll(slices.DeleteFunc(slices.Clone(ports), func(p ser2netPort) bool { return p.isOdd }))
	})

	t.Run("agent", func(t *testing.T) {
		written, err := os.ReadFile(config)
		if err != nil {
			t.Fatal(err)
		}
		s := startPortServer(t, host, dir, lab.Program(t), "--config", config, "agent")
		wait.For(t, "all attachments to listen", func() error {
			if have, want := strings.Count(s.process.Output(), "attachment is listening"), bytes.Count(written, []byte("- {device: ")); have != want {
				return fmt.Errorf("%d of %d do", have, want)
			}
			return nil
		})
		now = s.observeAll(ports)
		agentLog = s.process.Output()
	})

	if t.Failed() {
		return
	}
	for _, p := range ports {
		comparePort(t, p, was[p.number], now[p.number], printed)
	}
	if t.Failed() {
		t.Logf("the agent:\n%s", agentLog)
	}
}

// portFacts holds the observed behaviour of a port, keyed by topic.
type portFacts map[string]string

// printedAs maps each topic that may differ to a pattern for import's warning about it.
var printedAs = map[string]string{
	"xonxoff": "xonxoff:", "local": `without "local"`, "hupcl": "hangup-when-done:", "rfc2217": "telnet: ",
	"clients": "kickolduser: when", "another port waits": "a client waits",
}

func comparePort(t *testing.T, p ser2netPort, was, now portFacts, printed []byte) {
	t.Helper()
	says := func(before, after string) bool {
		return regexp.MustCompile(fmt.Sprintf(`(?m)%s\S* ?%d: %s`, before, p.number, after)).Match(printed)
	}
	if says("left out: ", "") != p.isOdd || p.isOdd && len(now) > 0 {
		t.Errorf("port %d (untranslatable: %t) has %v under the agent; want import to leave out and report exactly the untranslatable ports", p.number, p.isOdd, now)
	}
	if p.isOdd {
		return
	}

	if len(was) == 0 {
		t.Errorf("port %d: ser2net does not listen", p.number)
	}
	topics := maps.Clone(was)
	maps.Copy(topics, now)
	for topic := range topics {
		if was[topic] != now[topic] && (printedAs[topic] == "" || !says("^  ", printedAs[topic])) {
			t.Errorf("port %d: %s is %q with ser2net and %q with the agent, and import has not said so", p.number, topic, was[topic], now[topic])
		}
	}
}

// portServer is ser2net or the agent, with the devices of a generated file.
type portServer struct {
	t       *testing.T
	host    *lab.Host
	process *lab.Process
	uarts   []*lab.UART
	marks   int // number of markers that getsData has sent
}

func startPortServer(t *testing.T, host *lab.Host, dir, program string, args ...string) *portServer {
	s := &portServer{t: t, host: host}
	for i := range ser2netTTYs {
		u := lab.NewUART(t, unix.TIOCM_CD|unix.TIOCM_CTS, func(lab.UARTEvent) []byte { return nil })
		_ = os.Remove(ser2netTTY(dir, i)) // left over from the previous server
		if err := os.Symlink(u.Path, ser2netTTY(dir, i)); err != nil {
			t.Fatal(err)
		}
		s.uarts = append(s.uarts, u)
	}
	s.process = lab.RunWithUARTs(t, host, s.uarts, program, args...)
	return s
}

// portRoute is the address of a client, and the one that it connects to.
type portRoute struct{ from, to string }

// observeAll connects to each port from each address. It waits until the server is done with each client, since a
// pending client would open the tty during the next attempt.
func (s *portServer) observeAll(ports []ser2netPort) map[int]portFacts {
	all, served := map[int]portFacts{}, map[int]portRoute{}
	outside := s.host.Addr.String()
	for _, p := range ports {
		facts := portFacts{}
		all[p.number] = facts
		for _, r := range []portRoute{{"127.0.0.1", "127.0.0.1"}, {"127.0.0.9", "127.0.0.1"}, {"127.0.0.9", "127.0.0.2"}, {outside, outside}, {"::1", "::1"}, {"fd00::2", "fd00::2"}} {
			c := s.dial(r, p.number)
			if c == nil {
				continue
			}
			facts["listens"] = "yes"
			if s.getsData(c, p) {
				facts["from "+r.from+" to "+r.to] = "served"
				if _, has := served[p.number]; !has {
					served[p.number] = r
					s.observe(c, p, r, facts)
					facts["clients"] = s.addClients(c, p, r)
				}
			}
			_ = c.Close()
			s.waitClosed(p)
		}
	}

	tried := map[int]bool{} // try each tty only once, because the waiting client stays queued
	for _, p := range ports {
		own, hasOwn := served[p.number]
		if other, hasOther := served[p.sibling]; hasOwn && hasOther && !tried[p.tty] {
			tried[p.tty] = true
			s.observeSibling(p, own, other, all[p.number])
		}
	}
	return all
}

// observe records the state of the device while c is its client, and whether c can write.
func (s *portServer) observe(c *portClient, p ser2netPort, r portRoute, facts portFacts) {
	u, word := s.uarts[p.tty], fmt.Sprint("<", p.number, r.from, ">")
	_, _ = c.Write([]byte(word))
	arrived := func() error {
		var all strings.Builder
		for _, e := range u.History() {
			all.WriteString(e.Bytes)
		}
		if !strings.Contains(all.String(), word) {
			return errors.New("not yet")
		}
		return nil
	}
	if !p.readOnly {
		wait.For(s.t, "the client's bytes", arrived)
	}
	s.getsData(c, p)

	t, modem := u.Modes()
	if t.Cflag&unix.PARENB == 0 {
		t.Cflag &^= unix.PARODD | unix.CMSPAR
	}
	for topic, value := range map[string]any{
		"writes": arrived() == nil, "baud": t.Ospeed, "data bits": 5 + t.Cflag&unix.CSIZE/unix.CS6, "stop bits": t.Cflag & unix.CSTOPB,
		"parity": t.Cflag & (unix.PARENB | unix.PARODD | unix.CMSPAR), "rtscts": t.Cflag & unix.CRTSCTS, "xonxoff": t.Iflag & (unix.IXON | unix.IXOFF),
		"local": t.Cflag & unix.CLOCAL, "hupcl": t.Cflag & unix.HUPCL, "dtr and rts": modem & (unix.TIOCM_DTR | unix.TIOCM_RTS),
		"telnet": bytes.HasPrefix(c.got, []byte{0xff}), "rfc2217": bytes.Contains(c.got, []byte("\xff\xfd\x2c")),
	} {
		facts[topic] = fmt.Sprint(value)
	}
}

// observeSibling connects to another port of the device while p has a client.
func (s *portServer) observeSibling(p ser2netPort, own, other portRoute, facts portFacts) {
	c := s.dial(own, p.number)
	defer c.Close()
	s.getsData(c, p)
	second := s.dial(other, p.sibling)
	defer second.Close()
	_, _ = second.Write([]byte("\xff\xfb\x2c"))
	keeps := true
	for range 3 {
		keeps = keeps && s.getsData(c, p)
	}
	_ = second.SetReadDeadline(time.Now().Add(100 * time.Millisecond))
	got, err := io.ReadAll(second)
	facts["another port takes the device"] = fmt.Sprint(!keeps)
	facts["another port gets data"] = fmt.Sprint(bytes.Contains(got, s.mark()))
	facts["another port waits"] = fmt.Sprint(errors.Is(err, os.ErrDeadlineExceeded))
}

// addClients connects three more clients, and records which clients receive data after each one.
func (s *portServer) addClients(first *portClient, p ser2netPort, r portRoute) string {
	clients, outcome := []*portClient{first}, ""
	for range 3 {
		c := s.dial(r, p.number)
		defer c.Close()
		_, _ = c.Write([]byte("?")) // the agent replaces a client when the new one sends
		clients = append(clients, c)
		for i, c := range slices.Backward(clients) {
			if s.getsData(c, p) {
				outcome += fmt.Sprint(i)
			}
		}
		outcome += " "
	}
	return outcome
}

type portClient struct {
	*net.TCPConn
	got []byte
}

// dial connects to a port. It returns nil if the connection is refused.
func (s *portServer) dial(r portRoute, port int) *portClient {
	var conn *net.TCPConn
	err := s.host.Do(func() (err error) {
		conn, err = net.DialTCP("tcp", &net.TCPAddr{IP: net.ParseIP(r.from)}, &net.TCPAddr{IP: net.ParseIP(r.to), Port: port})
		return err
	})
	switch {
	case errors.Is(err, unix.ECONNREFUSED):
		return nil
	case errors.Is(err, unix.ECONNRESET): // accepted and closed before connect returned
		return &portClient{TCPConn: &net.TCPConn{}}
	case err != nil:
		s.t.Fatal(err)
	}
	_ = conn.SetLinger(0) // the agent would wait for a reply after an orderly close
	return &portClient{TCPConn: conn}
}

func (s *portServer) mark() []byte { return fmt.Appendf(nil, "(%d)", s.marks) }

// getsData sends a new marker from the device until the client receives it or is disconnected, and reports whether
// it was received.
func (s *portServer) getsData(c *portClient, p ser2netPort) (gets bool) {
	s.marks++
	seen := len(c.got)
	wait.For(s.t, fmt.Sprintf("data or the end at port %d", p.number), func() error {
		_, _ = s.uarts[p.tty].Write(s.mark())
		_ = c.SetReadDeadline(time.Now().Add(15 * time.Millisecond))
		for {
			buf := make([]byte, 4096)
			n, err := c.Read(buf)
			if len(c.got) == 0 && n > 0 && buf[0] == 0xff {
				_, _ = c.Write([]byte("\xff\xfb\x2c")) // WILL COM-PORT-OPTION, which ser2net waits for
			}
			c.got = append(c.got, buf[:n]...)
			if gets = bytes.Contains(c.got[seen:], s.mark()); errors.Is(err, os.ErrDeadlineExceeded) {
				return err
			} else if gets || err != nil {
				return nil
			}
		}
	})
	return gets
}

// waitClosed waits until the server has closed the tty, as it must after its last client.
func (s *portServer) waitClosed(p ser2netPort) {
	wait.For(s.t, fmt.Sprintf("the tty of port %d to be closed", p.number), func() error {
		files, _ := filepath.Glob(fmt.Sprintf("/proc/%d/fd/*", s.process.PID))
		for _, file := range files {
			if target, _ := os.Readlink(file); target == s.uarts[p.tty].Path {
				return errors.New("it is open")
			}
		}
		return nil
	})
}
