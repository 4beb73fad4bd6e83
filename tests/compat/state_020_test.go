package compat

import (
	"encoding/json"
	"fmt"
	"io"
	"net"
	"os"
	"reflect"
	"strings"
	"sync"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/tests/internal/lab"
	"github.com/serialspan/serialspan/tests/internal/observe"
	"github.com/serialspan/serialspan/tests/wait"
)

// state020 is the state added in 0.2.0: gateways, sticks with the same serial number, the options in
// attachments-v2.json, terminals.json, board.json, esphome-identities.json and the .copy backups.
type state020 struct {
	*stateFixture
	sysfs                 *lab.Sysfs
	left, right, bus, gps *lab.TTY
	stored                map[string]any // original content of unchangingFiles
}

const (
	homeBoard = "10000000a7c3e91b"
	// The addresses are on home's loopback interface.
	echoGateway, sharedPort, modbusPort = "127.0.0.1:2300", "127.0.0.1:4002", "127.0.0.1:4003"
	// noUSBModule is the expected error for the --usb attachment, because the fake /sys has no vhci-hcd.
	noUSBModule = "the kernel module vhci-hcd is not loaded"
)

// unchangingFiles contain state that no command shows, so the test compares their content directly.
var unchangingFiles = []string{"attachments-v2.json", "board.json", "esphome-identities.json"}

// newState020 gives home a board, a gateway, a Modbus bus and two sticks with one serial number.
func newState020(h *stateFixture) *state020 {
	t, host := h.t, h.network.Host("home")
	s := &state020{stateFixture: h, sysfs: host.NewSysfs(t), left: lab.NewTTY(t), right: lab.NewTTY(t), bus: lab.NewModbusBus(t, 115200), gps: lab.NewTTY(t)}
	s.sysfs.SetBoard(homeBoard)
	s.sysfs.Plug(s.left, "1-1", "K7Q2M9XA")
	s.sysfs.Plug(s.right, "1-2", "K7Q2M9XA")
	serveEcho(t, host, echoGateway)
	h.offered = append(h.offered, "left", "right")
	// "attach --usb" needs a kernel module, so write the entry directly. The agent loads it and saves it again
	// with the other attachments.
	h.write("home/attachments-v2.json", fmt.Appendf(nil,
		`{"version": 2, "attachments": [{"device": "left", "usb": {"link": %q, "mode": "0640", "group": "20"}, "user": 0}]}`, h.path("usb")))
	return s
}

// serveEcho runs a gateway whose device sends back each byte.
func serveEcho(t *testing.T, host *lab.Host, address string) {
	var listener net.Listener
	if err := host.Do(func() (err error) { listener, err = net.Listen("tcp", address); return err }); err != nil {
		t.Fatal(err)
	}

	var serving sync.WaitGroup
	serving.Go(func() {
		for {
			conn, err := listener.Accept()
			if err != nil {
				return
			}
			serving.Go(func() {
				defer conn.Close()
				_, _ = io.Copy(conn, conn) // until the agent stops
			})
		}
	})
	t.Cleanup(func() {
		_ = listener.Close()
		serving.Wait()
	})
}

// homeRules returns rules that use every rule key added in 0.2.0.
func (s *state020) homeRules() []lab.Settings {
	return []lab.Settings{
		{"match": lab.Settings{"path": s.bus.Path}, "name": "bus", "protocol": "modbus", "modbus": lab.Settings{"timeout": "2s", "pause": "3ms", "echo": false}},
		{"connect": "tcp://127.0.0.1:2302", "name": "filed-gateway", "close_unused": true},
		{"match": lab.Settings{"serial": "absent"}, "hupcl": "on", "expect": "1m", "when_silent": "replug"},
	}
}

func (s *state020) shedRule() lab.Settings {
	return lab.Settings{"match": lab.Settings{"path": s.gps.Path}, "name": "gps", "line": "9600n81"}
}

// make runs the commands that create the state, and returns the number of attachments added.
func (s *state020) make(home *lab.Agent) (attached int) {
	s.waitResolves(home, "gps@shed")
	for _, args := range [][]string{
		{s.left.Path, "--name", "left"},
		{s.right.Path, "--name", "right", "--line", "38400n81"},
		{"tcp://" + echoGateway, "--name", "echo", "--kind", "modem"},
		{"rfc2217://127.0.0.1:2301", "--name", "boiler", "--line", "9600e71"},
		{"unix:" + s.path("vm.sock"), "--name", "vm"},
	} {
		home.MustRun(append([]string{"publish"}, args...)...)
	}

	attach := [][]string{
		{"echo", "--tcp", sharedPort, "--busy", "share", "--max-clients", "2", "--from", "127.0.0.1,10.0.0.0/8", "--gather", "5ms"},
		{"bus", "--modbus", modbusPort, "--answer-within", "800ms"},
		{"lock@home", "--unix", s.path("reader"), "--read-only"},
		{"gps@shed", "--pty", s.path("gps")},
	}
	for _, args := range attach {
		home.MustRun(append([]string{"attach"}, args...)...)
	}
	return len(attach) + 1 // the virtual USB stick
}

// wanted returns the substrings expected in the agent's facts, keyed by subject.
func (s *state020) wanted() map[string]string {
	return map[string]string{
		"device left@home": "Port:1-1} HasTwin:true", "device right@home": "Port:1-2} HasTwin:true",
		"device echo@home": "tcp://" + echoGateway, "device boiler@home": "9600e71", "device vm@home": "unix:", "device filed-gateway@home": ":2302",
		"esphome left": "offered", "esphome right": "offered",
		"attachment " + s.path("reader"): "read-only", "attachment " + s.path("usb"): "left usb",
	}
}

// finish records the stored files after the agent has stopped. It unplugs the second stick, so that later agents
// can learn of the duplicate serial number only from the state.
func (s *state020) finish() {
	s.sysfs.Unplug("1-2")
	s.stored = s.contents()
}

func (s *state020) contents() map[string]any {
	s.t.Helper()
	all := map[string]any{}
	for _, file := range unchangingFiles {
		var content any
		if err := json.Unmarshal(s.readState(file), &content); err != nil {
			s.t.Fatalf("parse %s: %v", file, err)
		}
		all[file] = content
	}
	all["attachments-v2.json"] = s.attachmentRows()
	return all
}

// wantRuleSpeed checks the PTY's baud rate while its owner is off, so the value can only come from terminals.json.
func (s *state020) wantRuleSpeed(r release) {
	s.t.Helper()
	app, err := os.OpenFile(s.path("gps"), os.O_RDWR|unix.O_NOCTTY, 0)
	if err != nil {
		s.t.Fatal(err)
	}
	if speed := observe.SpeedOf(s.t, app, 0); speed != 9600 {
		s.t.Errorf("%s on the state of %s: the PTY of gps shows %d, want the 9600 of terminals.json", r.name, s.maker.name, speed)
	}
	_ = app.Close()
}

// waitUnused waits until any session started by wantRuleSpeed has ended.
func (s *state020) waitUnused(home, shed *lab.Agent) {
	s.t.Helper()
	home.WaitAttachment(s.path("gps"), client.AttachmentReady)
	shed.WaitDevice("gps")
}

// wantOptions checks that the stored attachment options take effect, and that none is lost when the agent rewrites
// the file.
func (s *state020) wantOptions(r release, home *lab.Agent) {
	t := s.t
	t.Helper()
	wantClosed := func(conn net.Conn, option string) {
		t.Helper()
		if _, err := conn.Read(make([]byte, 1)); err == nil || os.IsTimeout(err) {
			t.Errorf("%s on the state of %s: %s does not close a client: %v", r.name, s.maker.name, option, err)
		}
	}

	home.WaitDevice("echo")
	wantClosed(s.dial("127.0.0.9", sharedPort), "from")
	var clients []net.Conn
	for _, text := range []string{"first", "second"} { // every connected client receives each echo
		conn := s.dial("127.0.0.1", sharedPort)
		if _, err := io.WriteString(conn, text); err != nil {
			t.Fatal(err)
		}
		clients = append(clients, conn)
		for i, conn := range clients {
			if got, err := io.ReadAll(io.LimitReader(conn, int64(len(text)))); string(got) != text {
				t.Fatalf("%s on the state of %s: client %d of the gateway reads %q, want %q: %v", r.name, s.maker.name, i, got, text, err)
			}
		}
	}
	wantClosed(s.dial("127.0.0.1", sharedPort), "max_clients")

	master := lab.ModbusMaster{Conn: s.dial("127.0.0.1", modbusPort), TCP: true}
	wait.For(t, "a value by Modbus TCP", func() error { return master.Read(100, 3) })

	home.MustRun("attach", "echo", "--tcp", "127.0.0.1:4004", "--read-only")
	home.MustRun("detach", "127.0.0.1:4004")
	for file, content := range s.contents() {
		if !reflect.DeepEqual(content, s.stored[file]) {
			t.Errorf("%s has changed %s of %s from %v to %v", r.name, file, s.maker.name, s.stored[file], content)
		}
	}
}

func (s *state020) dial(from, to string) *net.TCPConn {
	s.t.Helper()
	var conn net.Conn
	dialer := net.Dialer{LocalAddr: &net.TCPAddr{IP: net.ParseIP(from)}}
	if err := s.network.Host("home").Do(func() (err error) { conn, err = dialer.Dial("tcp", to); return err }); err != nil {
		s.t.Fatal(err)
	}
	s.t.Cleanup(func() { _ = conn.Close() })
	_ = conn.SetDeadline(time.Now().Add(wait.Limit))
	return conn.(*net.TCPConn)
}

// wantRecovery kills the agent, corrupts its state files and changes the board's serial number. The reader release
// must restore the files from their backups, remove a leftover link and report the different hardware.
func (s *state020) wantRecovery(reader release) {
	s.t.Helper()
	home := s.startHome(s.maker.returning(reader))
	home.MustRun("attach", "echo", "--pty", s.path("left behind"), "--ephemeral")
	home.Kill()
	if _, err := os.Lstat(s.path("left behind")); err != nil {
		s.t.Fatal(err)
	}

	damaged := append([]string{"identity", "terminals.json"}, unchangingFiles...)
	for _, file := range damaged {
		s.write("home/"+file, make([]byte, 100))
	}
	s.sysfs.SetBoard(strings.Replace(homeBoard, "a7", "b8", 1))

	home = s.startHome(reader)
	s.wantFacts(reader, home, func(subject string) bool { return subject == "identity" || strings.HasPrefix(subject, "attachment ") })
	observe.WaitProblem(s.t, home, "its disk comes from another board")
	if have := s.contents(); !reflect.DeepEqual(have, s.stored) {
		s.t.Errorf("%s has restored %v from the copies of %s, want %v", reader.name, have, s.maker.name, s.stored)
	}
	if _, err := os.Lstat(s.path("left behind")); !os.IsNotExist(err) {
		s.t.Errorf("%s has not removed the link that %s left: %v", reader.name, s.maker.name, err)
	}
	home.Stop()
}
