package seccomp

import (
	"encoding/binary"
	"errors"
	"testing"
	"unsafe"

	"go.uber.org/goleak"
	"golang.org/x/net/bpf"
	"golang.org/x/sys/unix"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// TestStructures checks the struct sizes against the sizes encoded in the kernel's ioctl numbers.
func TestStructures(t *testing.T) {
	for request, size := range map[uint32]uintptr{
		unix.SECCOMP_IOCTL_NOTIF_RECV: unsafe.Sizeof(notification{}), unix.SECCOMP_IOCTL_NOTIF_SEND: unsafe.Sizeof(response{}),
	} {
		if want := uintptr(request >> 16 & 0x3fff); size != want {
			t.Errorf("the structure of ioctl %#x has %d bytes, want %d", request, size, want)
		}
	}
}

// TestFilter runs the filter in a BPF interpreter, which also covers the ABIs that this host does not support.
func TestFilter(t *testing.T) {
	var program []bpf.Instruction
	for _, f := range filter([]uint32{0x5401, 0x802c542a}) {
		program = append(program, bpf.RawInstruction{Op: f.Code, Jt: f.Jt, Jf: f.Jf, K: f.K}.Disassemble())
	}
	machine, err := bpf.NewVM(program)
	if err != nil {
		t.Fatal(err)
	}

	// The system call number of ioctl, by AUDIT_ARCH value. The 0 is for RISC-V, which the filter does not support.
	ioctls := map[uint32]uint32{0xc000003e: 16, 0x40000003: 54, 0xc00000b7: 29, 0x40000028: 54, 0xc00000f3: 0}
	for arch, ioctl := range ioctls {
		if arch == ownArch() && ioctl != unix.SYS_IOCTL {
			t.Errorf("ioctl is call %d here, not %d", unix.SYS_IOCTL, ioctl)
		}

		for _, number := range []uint32{1, 16, 29, 54} {
			for request, listed := range map[uint32]bool{0x5401: true, 0x802c542a: true, 0x5402: false, 0: false} {
				words, _ := binary.Append(nil, binary.BigEndian, [16]uint32{0: number, 1: arch, 6: request, 7: 0xffffffff})
				action, err := machine.Run(words)
				want := uint32(unix.SECCOMP_RET_ALLOW)
				if listed && number == ioctl {
					want = unix.SECCOMP_RET_USER_NOTIF
				}
				if uint32(action) != want || err != nil {
					t.Errorf("ABI %#x, call %d, request %#x: %#x, %v; want %#x", arch, number, request, action, err, want)
				}
			}
		}
	}
}

func TestOnlyOneListener(t *testing.T) {
	l, err := Listen(Config{Requests: []uint32{0x5401}})
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	l.Do(func() { _, _, err = install([]uint32{0x5401}, true) })
	if !errors.Is(err, ErrNested) {
		t.Errorf("installing a second filter = %v, want ErrNested", err)
	}
}
