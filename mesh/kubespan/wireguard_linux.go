package kubespan

import (
	"errors"
	"net"
	"net/netip"
	"os"
	"syscall"
	"time"

	"golang.zx2c4.com/wireguard/wgctrl"
	"golang.zx2c4.com/wireguard/wgctrl/wgtypes"

	"github.com/serialspan/serialspan/mesh/identity"
)

// errResponse replaces errors from the library that reads the peers. Their messages may quote the
// kernel's response, which contains keys.
var errResponse = errors.New("malformed response")

// wireGuard reads the peers of a WireGuard device. It opens its socket on first use.
type wireGuard struct {
	client *wgctrl.Client
}

// peers reads the peers of a device. The error is a syscall.Errno, os.ErrNotExist
// or errResponse.
func (w *wireGuard) peers(name string) ([]sample, error) {
	if w.client == nil {
		client, err := wgctrl.New()
		if err != nil {
			return nil, withoutKeys(err)
		}
		w.client = client
	}
	device, err := w.client.Device(name)
	if err != nil {
		w.close()
		return nil, withoutKeys(err)
	}
	return samplesOf(device), nil
}

func (w *wireGuard) close() {
	if w.client != nil {
		_ = w.client.Close() // we only read through this socket, so an error loses nothing
		w.client = nil
	}
}

// withoutKeys replaces an error that may quote the kernel's response with one that cannot.
func withoutKeys(err error) error {
	var errno syscall.Errno
	switch {
	case errors.As(err, &errno):
		return errno
	case errors.Is(err, os.ErrNotExist):
		return os.ErrNotExist
	}
	return errResponse
}

// samplesOf extracts the peers from a device, and overwrites the private and pre-shared keys with
// zeros. It cannot clear the library's receive buffers, which hold the keys until the garbage collector
// frees them.
func samplesOf(device *wgtypes.Device) []sample {
	clear(device.PrivateKey[:])
	samples := make([]sample, len(device.Peers))
	for i := range device.Peers {
		p := &device.Peers[i] // use a pointer, because a copy would duplicate the pre-shared key
		clear(p.PresharedKey[:])

		s := &samples[i]
		s.key = identity.WireGuardKey(p.PublicKey)
		s.rx, s.tx = uint64(p.ReceiveBytes), uint64(p.TransmitBytes)
		s.handshake = wallClock(p.LastHandshakeTime)
		if p.Endpoint != nil {
			e := p.Endpoint.AddrPort()
			s.endpoint = netip.AddrPortFrom(e.Addr().Unmap(), e.Port())
		}
		for _, n := range p.AllowedIPs {
			if prefix, ok := prefixOf(n); ok {
				s.allowed = append(s.allowed, prefix)
			}
		}
	}
	return samples
}

// wallClock converts a handshake time to nanoseconds. The result is only compared with its previous
// value, and never used to compute an age.
func wallClock(t time.Time) int64 {
	if t.IsZero() {
		return 0
	}
	return t.UnixNano()
}

func prefixOf(n net.IPNet) (netip.Prefix, bool) {
	addr, ok := netip.AddrFromSlice(n.IP)
	ones, bits := n.Mask.Size()
	if !ok || bits != addr.BitLen() {
		return netip.Prefix{}, false
	}
	return netip.PrefixFrom(addr, ones).Masked(), true
}
