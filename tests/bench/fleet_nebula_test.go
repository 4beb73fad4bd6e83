package bench

import (
	"encoding/json"
	"net"
	"net/netip"
	"os"
	"os/exec"
	"path/filepath"
	"sync"
	"testing"

	"github.com/serialspan/serialspan/tests/internal/lab"
)

const nebulaPort, echoPort = 4242, 7

// newNebulaFleet starts Nebula on each host. As in a fleet of agents, the server can reach each site at any
// time, and relays between sites. All timers have their defaults.
func newNebulaFleet(tb testing.TB, r fleetRun) *realFleet {
	lab.NeedTools(tb, "nebula", "nebula-cert")
	f, dir := newRealFleet(tb, r), tb.TempDir()
	nebulaCert(tb, dir, "ca", "-name", "bench")

	lighthouse := netip.MustParseAddr("10.95.0.1")
	config := nebulaConfig(tb, dir, "server", lighthouse, lab.Settings{
		"lighthouse": lab.Settings{"am_lighthouse": true},
		"relay":      lab.Settings{"am_relay": true},
	})

	var server *lab.Process
	running := newScope(tb)
	f.serverPID = func() int { return server.PID }
	f.stopServer = running.close
	f.startServer = func() { server = lab.Run(running, f.server, "nebula", "-config", config) }
	f.startServer()

	addr := lighthouse
	for _, host := range f.sites {
		addr = addr.Next()
		lab.Run(tb, host, "nebula", "-config", nebulaConfig(tb, dir, host.Name, addr, lab.Settings{
			"static_host_map": lab.Settings{lighthouse.String(): []netip.AddrPort{netip.AddrPortFrom(f.server.Addr, nebulaPort)}},
			"lighthouse":      lab.Settings{"hosts": []netip.Addr{lighthouse}},
			"relay":           lab.Settings{"relays": []netip.Addr{lighthouse}},
		}))
		serveEcho(tb, host)

		from, to := &net.UDPAddr{IP: lighthouse.AsSlice()}, &net.UDPAddr{IP: addr.AsSlice(), Port: echoPort}
		f.programs = append(f.programs, &fleetProgram{open: func() (port fleetPort, err error) {
			err = f.server.Do(func() (err error) {
				port, err = net.DialUDP("udp4", from, to)
				return err
			})
			return port, err
		}})
	}
	return f
}

func nebulaCert(tb testing.TB, dir string, args ...string) {
	cmd := exec.Command("nebula-cert", args...)
	cmd.Dir = dir
	if out, err := cmd.CombinedOutput(); err != nil {
		tb.Fatalf("nebula-cert %v: %v: %s", args, err, out)
	}
}

// nebulaConfig signs a host's certificate, adds the common keys to settings, and returns the path of their file.
func nebulaConfig(tb testing.TB, dir, name string, addr netip.Addr, settings lab.Settings) string {
	nebulaCert(tb, dir, "sign", "-name", name, "-ip", addr.String()+"/24")
	stem := filepath.Join(dir, name)
	everything := []lab.Settings{{"port": "any", "proto": "any", "host": "any"}}
	settings["pki"] = lab.Settings{"ca": filepath.Join(dir, "ca.crt"), "cert": stem + ".crt", "key": stem + ".key"}
	settings["listen"] = lab.Settings{"host": "0.0.0.0", "port": nebulaPort}
	settings["punchy"] = lab.Settings{"punch": true}
	settings["firewall"] = lab.Settings{"inbound": everything, "outbound": everything}
	text, err := json.MarshalIndent(settings, "", "  ")
	if err == nil {
		err = os.WriteFile(stem+".yml", text, 0o600)
	}
	if err != nil {
		tb.Fatal(err)
	}
	return stem + ".yml"
}

// serveEcho runs a UDP echo server on the host's echoPort. It avoids TCP, whose retransmission backoff would be
// counted as Nebula's recovery time.
func serveEcho(tb testing.TB, host *lab.Host) {
	var conn *net.UDPConn
	err := host.Do(func() (err error) {
		conn, err = net.ListenUDP("udp4", &net.UDPAddr{Port: echoPort})
		return err
	})
	if err != nil {
		tb.Fatal(err)
	}

	var serving sync.WaitGroup
	tb.Cleanup(func() {
		_ = conn.Close()
		serving.Wait()
	})
	serving.Go(func() {
		datagram := make([]byte, 16)
		for {
			n, from, err := conn.ReadFromUDPAddrPort(datagram)
			if err != nil {
				return
			}
			_, _ = conn.WriteToUDPAddrPort(datagram[:n], from)
		}
	})
}
