package vm

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"sync"
	"testing"
	"time"

	"github.com/serialspan/serialspan/tests/internal/lab"
	"github.com/serialspan/serialspan/tests/internal/vm/wire"
	"github.com/serialspan/serialspan/tests/wait"
)

const (
	// emulator is the QEMU binary.
	emulator = "qemu-system-x86_64"
	// commandLine is the kernel command line. To save time, it turns off boot messages, crypto self-tests and CPU
	// vulnerability mitigations.
	commandLine = "console=ttyS0 quiet panic=-1 cryptomgr.notests mitigations=off"
	// diskSize is the size in bytes of a disk from NewDisk.
	diskSize = 16 << 20
)

// VM is a running machine.
type VM struct {
	tb      testing.TB
	config  Config
	dir     string
	cmd     *exec.Cmd
	stderr  bytes.Buffer
	qmp     *qmp
	control *control
	sticks  map[string]*stick
	udev    *Process // nil without Config.Udev

	joined sync.WaitGroup // tracks control.run and forwarded connections
	off    sync.Once
	mu     sync.Mutex
	closes []func() // called by Kill to close Forward's listeners
}

// Need skips the test if it cannot run a VM, which requires amd64, QEMU, and a Debian kernel from the cache or
// apt-get.
func Need(tb testing.TB) {
	tb.Helper()
	if runtime.GOARCH != "amd64" {
		lab.Skip(tb, "virtual machines are amd64 and run programs of this machine, which is "+runtime.GOARCH)
	}
	lab.NeedTools(tb, emulator, "mkfs.ext4", "xz")
	if _, err := openKernel(); err != nil {
		lab.Skip(tb, err.Error())
	}
}

// NewDisk creates an empty disk image for Config.Disk. Only one machine may use it at a time.
func NewDisk(tb testing.TB) string {
	tb.Helper()
	Need(tb)
	path := filepath.Join(tb.TempDir(), "disk")
	if err := emptyDisk(path, diskSize); err != nil {
		tb.Fatalf("make a disk: %v", err)
	}
	return path
}

// Start boots a machine and waits until its init responds. It skips the test if Need would, or if one of
// Config.Programs is not installed.
func Start(tb testing.TB, config Config) *VM {
	tb.Helper()
	Need(tb)
	lab.NeedTools(tb, config.Programs...)

	if config.Name == "" {
		config.Name = "guest"
	}
	if config.Memory == 0 {
		config.Memory = 256
	}
	if config.Udev {
		config.Files = withUdev(tb, config.Files)
	}

	began := time.Now()
	v := &VM{tb: tb, config: config, sticks: map[string]*stick{}}
	dir, err := os.MkdirTemp("", "sspvm") // keep the path short enough for UNIX sockets
	if err != nil {
		tb.Fatal(err)
	}
	v.dir = dir
	tb.Cleanup(func() {
		v.Kill()
		if tb.Failed() {
			tb.Logf("console of %s:\n%s%s", config.Name, v.Console(), v.stderr.Bytes())
		}
		_ = os.RemoveAll(dir)
	})

	if err := v.start(); err != nil {
		v.Kill()
		tb.Fatalf("start machine %s: %v\n%s%s", config.Name, err, v.Console(), v.stderr.Bytes())
	}
	if config.Udev {
		v.startUdev()
	}
	tb.Logf("machine %s booted in %v", config.Name, time.Since(began).Round(10*time.Millisecond))
	return v
}

func (v *VM) start() error {
	kernel, err := openKernel()
	if err != nil {
		return err
	}
	if err := v.writeInitrd(kernel); err != nil {
		return fmt.Errorf("write initrd: %w", err)
	}

	args := []string{
		"-nodefaults", "-no-user-config", "-display", "none", "-no-reboot", "-accel", "tcg", "-cpu", "max", "-M", "q35",
		"-m", fmt.Sprint(v.config.Memory), "-kernel", kernel.vmlinux(), "-initrd", v.path("initrd"), "-append", commandLine,
		"-chardev", "file,id=console,path=" + v.path("console"), "-serial", "chardev:console",
		"-chardev", "socket,id=qmp,path=" + v.path("qmp"), "-mon", "chardev=qmp,mode=control",
		"-chardev", "socket,id=control,path=" + v.path("control"),
		"-device", "virtio-serial-pci", "-device", "virtserialport,chardev=control,name=" + wire.Port,
	}
	if !v.config.Time.IsZero() {
		args = append(args, "-rtc", "base="+v.config.Time.UTC().Format("2006-01-02T15:04:05"))
	}
	if v.config.Disk != "" {
		args = append(args, "-drive", "if=none,id=disk,format=raw,file="+v.config.Disk, "-device", "virtio-blk-pci,drive=disk")
	}
	if v.config.Usr {
		args = append(args, "-virtfs", "local,path=/usr,mount_tag=usr,security_model=none,readonly=on,multidevs=remap")
	}

	var host *lab.Host
	for i, n := range v.config.NICs {
		args = append(args, "-netdev", fmt.Sprintf("%s,id=net%d", n.backend, i),
			"-device", fmt.Sprintf("virtio-net-pci,netdev=net%d,id=%s,mac=%s", i, nicID(i), mac(i, n)))
		if n.host != nil {
			host = n.host
		}
	}

	more, err := v.stickArgs()
	if err != nil {
		return err
	}
	return v.launch(host, append(args, more...))
}

// nicID returns the name of interface i, as used by QEMU and SetLink.
func nicID(i int) string { return fmt.Sprintf("eth%d", i) }

func (v *VM) path(name string) string { return filepath.Join(v.dir, name) }

func (v *VM) writeInitrd(k *kernel) error {
	modules, err := k.resolve(v.config.modules())
	if err != nil {
		return err
	}
	f, err := os.Create(v.path("initrd"))
	if err != nil {
		return err
	}
	return errors.Join(writeInitrd(f, v.config, v.config.boot(), modules), f.Close())
}

// launch starts QEMU on the host and waits for the guest's init. QEMU connects
// to our sockets when it starts.
func (v *VM) launch(host *lab.Host, args []string) error {
	monitor, err := v.listen("qmp")
	if err != nil {
		return err
	}
	defer monitor.Close()
	port, err := v.listen("control")
	if err != nil {
		return err
	}
	defer port.Close()

	if v.cmd = exec.Command(emulator, args...); host != nil {
		v.cmd = host.Command(context.Background(), emulator, args...)
	}
	v.cmd.Stderr = &v.stderr
	if err := v.cmd.Start(); err != nil {
		v.cmd = nil
		return err
	}

	conn, err := port.Accept()
	if err != nil {
		return fmt.Errorf("wait for QEMU: %w", err)
	}
	v.control = newControl(conn)
	v.joined.Go(v.control.run)
	if conn, err = monitor.Accept(); err != nil {
		return fmt.Errorf("wait for QEMU: %w", err)
	}
	if v.qmp, err = newQMP(conn); err != nil {
		return err
	}
	if err := v.acceptSticks(); err != nil {
		return err
	}

	timer := time.NewTimer(wait.Limit)
	defer timer.Stop()
	select {
	case <-v.control.ready:
		if v.control.isOff() {
			return errors.New("it turned itself off")
		}
		return nil
	case <-timer.C:
		return fmt.Errorf("its init has not answered in %v", wait.Limit)
	}
}

// listen creates the named socket for QEMU to connect to, with a deadline for Accept.
func (v *VM) listen(name string) (*net.UnixListener, error) {
	listener, err := net.ListenUnix("unix", &net.UnixAddr{Name: v.path(name), Net: "unix"})
	if err != nil {
		return nil, err
	}
	return listener, listener.SetDeadline(time.Now().Add(wait.Limit))
}

// Kill stops the machine abruptly, like a power failure, and closes its sticks' connections. It is safe to call
// more than once.
func (v *VM) Kill() {
	v.off.Do(func() {
		v.mu.Lock()
		closes := v.closes
		v.closes = nil
		v.mu.Unlock()
		for _, end := range closes {
			end()
		}

		if v.cmd != nil {
			_ = v.cmd.Process.Kill()
			_ = v.cmd.Wait()
		}
		if v.qmp != nil {
			_ = v.qmp.conn.Close()
		}
		if v.control != nil {
			_ = v.control.conn.Close()
		}
		for _, s := range v.sticks {
			s.close()
		}

		v.joined.Wait()
	})
}

// Console returns the console output of the kernel and init so far.
func (v *VM) Console() string {
	text, _ := os.ReadFile(v.path("console"))
	return string(text)
}

// SetLink connects or disconnects the virtual cable of an interface such as "eth0".
func (v *VM) SetLink(nic string, up bool) {
	v.tb.Helper()
	if err := v.qmp.do("set_link", map[string]any{"name": nic, "up": up}); err != nil {
		v.tb.Fatal(err)
	}
}

// Pause stops the machine's CPU and clocks until Resume is called.
func (v *VM) Pause() {
	v.tb.Helper()
	if err := v.qmp.do("stop", nil); err != nil {
		v.tb.Fatal(err)
	}
}

// Resume continues a paused machine.
func (v *VM) Resume() {
	v.tb.Helper()
	if err := v.qmp.do("cont", nil); err != nil {
		v.tb.Fatal(err)
	}
}
