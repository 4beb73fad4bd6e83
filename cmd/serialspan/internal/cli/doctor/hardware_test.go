package doctor

import (
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"
)

// tree creates the given files in a temporary directory, and returns its path.
func tree(t *testing.T, files map[string]string) string {
	t.Helper()
	dir := t.TempDir()
	for name, text := range files {
		path := filepath.Join(dir, name)
		if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(path, []byte(text), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	return dir
}

func TestHardwareClock(t *testing.T) {
	const year2016 = "1451606400\n"
	shows := time.Unix(1451606400, 0).UTC()
	proc := tree(t, map[string]string{"cpuinfo": "flags : fpu vme\n"})
	virtual := tree(t, map[string]string{"cpuinfo": "flags : fpu hypervisor lahf_lm\n"})

	for _, test := range []struct {
		name, proc string
		sys        map[string]string
		want       hardwareClock
	}{
		{"no sysfs", proc, nil, hardwareClock{}},
		{"none", proc, map[string]string{"class/tty/x": ""}, hardwareClock{known: true}},
		{"none in a virtual machine", virtual, map[string]string{"class/tty/x": ""}, hardwareClock{known: true, virtual: true}},
		{"unreadable", proc, map[string]string{"class/rtc/rtc0/name": "cmos"}, hardwareClock{known: true, present: true}},
		{"in 2016", proc, map[string]string{"class/rtc/rtc0/since_epoch": year2016}, hardwareClock{known: true, present: true, reading: shows}},
		{"the second", proc, map[string]string{"class/rtc/rtc0/name": "", "class/rtc/rtc1/since_epoch": year2016}, hardwareClock{known: true, present: true, reading: shows}},
	} {
		t.Run(test.name, func(t *testing.T) {
			have := readHardwareClock(tree(t, test.sys), test.proc, "")
			if early := have.early > 0; early != !have.reading.IsZero() {
				t.Errorf("the clock is early by %v, want a positive value exactly when it can be read", have.early)
			}
			if have.early = 0; have != test.want {
				t.Errorf("readHardwareClock returned %+v, want %+v", have, test.want)
			}
		})
	}
}

func TestInUserNamespace(t *testing.T) {
	for text, want := range map[string]bool{
		"         0          0 4294967295\n": false, "0 100000 65536\n": true, "0 0 1\n1 100000 65535\n": true, "": true,
	} {
		if have := inUserNamespace(text); have != want {
			t.Errorf("inUserNamespace(%q) = %v, want %v", text, have, want)
		}
	}
}

// PortHolder identifies the process that has bound a UDP port, in this case the test itself.
func TestHolderOf(t *testing.T) {
	conn, err := net.ListenUDP("udp", &net.UDPAddr{IP: net.IPv4(127, 0, 0, 1)})
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()

	_, port, _ := net.SplitHostPort(conn.LocalAddr().String())
	if have := PortHolder(port); !strings.HasPrefix(have, "taken by process ") {
		t.Errorf("port %s is %q; want this process", port, have)
	}
	if have := PortHolder("0"); have != "" {
		t.Errorf("the holder of an unused port is %q, want none", have)
	}

	// A socket that belongs to no visible process is attributed to the kernel.
	proc := tree(t, map[string]string{"7/fd/0": "", "7/comm": "x\n"})
	wireguard := tree(t, map[string]string{"class/net/wg0/uevent": "DEVTYPE=wireguard\nINTERFACE=wg0\n", "class/net/eth0/uevent": "INTERFACE=eth0\n"})
	for _, test := range []struct{ sys, want string }{
		{wireguard, "not held by any visible process: probably by the WireGuard interface wg0"}, {t.TempDir(), "not held by any visible process: probably by the kernel or another container"},
	} {
		if have := holderOf(proc, test.sys, 12); have != test.want {
			t.Errorf("holderOf returned %q, want %q", have, test.want)
		}
	}
}
