package kubespan

import (
	"fmt"
	"os"
	"os/exec"
	"runtime"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/serialspan/serialspan/tests/need"
	"github.com/serialspan/serialspan/tests/wait"
)

// namespace is a private network namespace that is removed when the test ends.
type namespace struct {
	t    *testing.T
	file *os.File
}

func newNamespace(t *testing.T) *namespace {
	t.Helper()
	need.SysAdmin(t) // for a network namespace
	need.NetAdmin(t)
	n := &namespace{t: t}
	done := make(chan error)
	go func() {
		runtime.LockOSThread() // never unlocked: the thread ends with the goroutine
		err := unix.Unshare(unix.CLONE_NEWNET)
		if err == nil {
			n.file, err = os.Open("/proc/thread-self/ns/net")
		}
		done <- err
	}()
	if err := wait.Receive(t, "the namespace", done); err != nil {
		t.Skipf("needs network namespaces: %v", err)
	}
	t.Cleanup(func() { n.file.Close() })
	return n
}

// do runs f in the namespace, and waits for it to return.
func (n *namespace) do(f func() error) error {
	done := make(chan error)
	go func() {
		runtime.LockOSThread()
		err := unix.Setns(int(n.file.Fd()), unix.CLONE_NEWNET)
		if err == nil {
			err = f()
		}
		done <- err
	}()
	return <-done
}

// ip runs ip(8) in the namespace.
func (n *namespace) ip(args string) {
	n.t.Helper()
	if err := n.try(args); err != nil {
		n.t.Fatal(err)
	}
}

func (n *namespace) try(args string) error {
	need.Programs(n.t, "ip")
	return n.do(func() error {
		out, err := exec.Command("ip", strings.Fields(args)...).CombinedOutput()
		if err != nil {
			return fmt.Errorf("ip %s: %v: %s", args, err, out)
		}
		return nil
	})
}
