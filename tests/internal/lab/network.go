package lab

import (
	"context"
	"fmt"
	"net/netip"
	"os"
	"os/exec"
	"runtime"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/serialspan/serialspan/tests/wait"
)

// namePrefix is the name prefix of all namespaces created by tests.
const namePrefix = "serialspan-test-"

var networks atomic.Uint32

// Network is a set of hosts connected by a router.
type Network struct {
	prefix  string // name prefix of this network's namespaces
	router  string
	hosts   map[string]*Host
	sites   int
	filters int
}

// Host is one network namespace.
type Host struct {
	// Name is the name passed to NewNetwork.
	Name string
	// Addr is the address of eth0.
	Addr netip.Addr
	// Outside is the public address of the host's NAT router, if the host was created by AddSite.
	Outside netip.Addr

	tb        testing.TB
	namespace string
	site      string // namespace of the host's NAT router, if any
	sysfs     string // if set, agents see this directory as /sys

	// These fields control how agents are started after AddKubeSpan.
	program      string // binary to use instead of Program
	wireguard    string // directory to mount at /run/wireguard
	unprivileged bool
}

// NewNetwork creates a router and one host for each name, up to 250. All hosts can reach each other. It skips the
// test without root.
func NewNetwork(tb testing.TB, names ...string) *Network {
	tb.Helper()
	NeedRoot(tb)
	sweep(tb)
	prefix := fmt.Sprintf("%s%d-%d-", namePrefix, os.Getpid(), networks.Add(1))
	router := prefix + "router"
	n := &Network{prefix: prefix, router: router, hosts: map[string]*Host{}}
	addNamespace(tb, router)
	ip(tb, "netns", "exec", router, "sysctl", "-qw", "net.ipv4.ip_forward=1")
	for i, name := range names {
		n.AddHostAt(tb, name, netip.AddrFrom4([4]byte{10, 91, byte(i + 1), 2}))
	}
	return n
}

// AddHostAt adds a host without NAT. It needs its own /24, whose first address is the router's.
func (n *Network) AddHostAt(tb testing.TB, name string, addr netip.Addr) *Host {
	tb.Helper()
	h := &Host{Name: name, Addr: addr, tb: tb, namespace: n.prefix + name}
	gateway := netip.PrefixFrom(addr, 24).Masked().Addr().Next()
	port := "to-" + name
	addNamespace(tb, h.namespace)
	ip(tb, "-n", h.namespace, "link", "add", "eth0", "type", "veth", "peer", "name", port, "netns", n.router)
	ip(tb, "-n", n.router, "address", "add", gateway.String()+"/24", "dev", port)
	ip(tb, "-n", n.router, "link", "set", port, "up")
	ip(tb, "-n", h.namespace, "address", "add", h.Addr.String()+"/24", "dev", "eth0")
	ip(tb, "-n", h.namespace, "link", "set", "eth0", "up")
	ip(tb, "-n", h.namespace, "route", "add", "default", "via", gateway.String())
	n.hosts[name] = h
	return h
}

// Host returns the named host. It panics if there is none.
func (n *Network) Host(name string) *Host {
	h := n.hosts[name]
	if h == nil {
		panic("lab: no host " + strconv.Quote(name))
	}
	return h
}

// Route adds a route on the router that sends an extra prefix, such as a container subnet, to a host.
func (n *Network) Route(to netip.Prefix, via *Host) {
	ip(via.tb, "-n", n.router, "route", "add", to.String(), "via", via.Addr.String())
}

// Command returns a command that runs on the host. There is no wrapper process, so killing the command kills the
// program.
func (h *Host) Command(ctx context.Context, program string, args ...string) *exec.Cmd {
	return exec.CommandContext(ctx, "ip", append([]string{"netns", "exec", h.namespace, program}, args...)...)
}

// Do runs f in the host's network namespace. Sockets that f creates stay in that namespace after f returns. f must
// not create sockets from other goroutines, as a dialer does when it races IPv4 and IPv6.
func (h *Host) Do(f func() error) error {
	done := make(chan error)
	go func() {
		// Never unlock the thread, so that the runtime discards it instead of reusing it in the wrong namespace.
		runtime.LockOSThread()
		done <- h.enterAnd(f)
	}()
	return <-done
}

func (h *Host) enterAnd(f func() error) error {
	file, err := os.Open("/run/netns/" + h.namespace)
	if err != nil {
		return fmt.Errorf("enter host %s: %w", h.Name, err)
	}
	defer file.Close()
	if err := unix.Setns(int(file.Fd()), unix.CLONE_NEWNET); err != nil {
		return fmt.Errorf("enter host %s: %w", h.Name, err)
	}
	return f()
}

func addNamespace(tb testing.TB, name string) {
	tb.Helper()
	ip(tb, "netns", "add", name)
	tb.Cleanup(func() { removeNamespace(tb, name) })
	ip(tb, "-n", name, "link", "set", "lo", "up")
}

// removeNamespace kills any processes left in the namespace, and deletes it.
func removeNamespace(tb testing.TB, name string) {
	tb.Helper()
	for _, pid := range processesIn(tb, name) {
		tb.Logf("process %d was still running in %s", pid, name)
		_ = unix.Kill(pid, unix.SIGKILL)
	}
	if err := tryIP("netns", "delete", name); err != nil {
		tb.Error(err)
	}
}

func processesIn(tb testing.TB, namespace string) []int {
	out, err := exec.Command("ip", "netns", "pids", namespace).Output()
	if err != nil {
		tb.Errorf("list processes of %s: %v", namespace, err)
	}
	var pids []int
	for line := range strings.FieldsSeq(string(out)) {
		// Skip our own process: a thread from Host.Do may still be in the namespace.
		if pid, err := strconv.Atoi(line); err == nil && pid != os.Getpid() {
			pids = append(pids, pid)
		}
	}
	return pids
}

// sweep removes namespaces left behind by test processes that have exited.
func sweep(tb testing.TB) {
	tb.Helper()
	dir, err := os.Open("/run/netns")
	if err != nil {
		return // no namespace has been created yet
	}
	defer dir.Close()

	// Without the lock, two tests that start together would both remove the same namespace.
	if err := unix.Flock(int(dir.Fd()), unix.LOCK_EX); err != nil {
		tb.Fatal(err)
	}

	entries, err := dir.ReadDir(-1)
	if err != nil {
		tb.Fatal(err)
	}
	for _, e := range entries {
		rest, ours := strings.CutPrefix(e.Name(), namePrefix)
		owner, _, _ := strings.Cut(rest, "-")
		pid, err := strconv.Atoi(owner)
		if ours && err == nil && unix.Kill(pid, 0) == unix.ESRCH {
			tb.Logf("remove %s of a test that was killed", e.Name())
			removeNamespace(tb, e.Name())
		}
	}
}

func ip(tb testing.TB, args ...string) {
	tb.Helper()
	if err := tryIP(args...); err != nil {
		tb.Fatal(err)
	}
}

func tryIP(args ...string) error {
	ctx, cancel := context.WithTimeout(context.Background(), wait.Limit)
	defer cancel()
	if out, err := exec.CommandContext(ctx, "ip", args...).CombinedOutput(); err != nil {
		return fmt.Errorf("ip %s: %w: %s", strings.Join(args, " "), err, out)
	}
	return nil
}
