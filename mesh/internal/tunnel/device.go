package tunnel

import (
	"context"
	"encoding/hex"
	"fmt"
	"log/slog"
	"net/netip"

	"golang.zx2c4.com/wireguard/conn"
	"golang.zx2c4.com/wireguard/device"
	"golang.zx2c4.com/wireguard/tun"

	"github.com/serialspan/serialspan/mesh/identity"
)

// Device is the part of a WireGuard device that a Tunnel uses. It carries packets between a tun.Device
// and a conn.Bind. Its methods may be called with the tunnel's mutex held.
type Device interface {
	// SetKey sets our private key. The device stops sending in the sessions that used the old key.
	SetKey(private identity.WireGuardPrivate) error
	// SetPeer adds a peer whose address inside the tunnel is addr, and assigns AllowedIPs(addr) to it. If
	// another peer has those, they move to the new peer.
	SetPeer(key identity.WireGuardKey, at conn.Endpoint, addr netip.Addr) error
	RemovePeer(key identity.WireGuardKey) error
	// Initiate starts a handshake, unless one began within the last 5 s.
	Initiate(key identity.WireGuardKey) error
	// Up starts carrying packets.
	Up() error
	// Close closes the tun.Device and the conn.Bind, and waits for the device's goroutines to stop.
	Close()
}

// NewDevice creates a Device that connects a tun.Device to a conn.Bind.
type NewDevice func(tun.Device, conn.Bind) Device

// wireGuard implements Device with wireguard-go.
type wireGuard struct{ *device.Device }

func newWireGuard(log *slog.Logger) NewDevice {
	const detail = slog.LevelDebug - 4
	logger := &device.Logger{
		Verbosef: func(format string, args ...any) {
			if log.Enabled(context.Background(), detail) {
				log.Log(context.Background(), detail, "wireguard", "detail", fmt.Sprintf(format, args...))
			}
		},
		Errorf: func(format string, args ...any) {
			log.Warn("wireguard", "detail", fmt.Sprintf(format, args...))
		},
	}
	return func(inside tun.Device, outside conn.Bind) Device {
		dev := device.NewDevice(inside, outside, logger)
		dev.DisableSomeRoamingForBrokenMobileSemantics()
		return wireGuard{dev}
	}
}

func (w wireGuard) SetKey(private identity.WireGuardPrivate) error {
	key := private.Bytes()
	return w.IpcSet("private_key=" + hex.EncodeToString(key[:]) + "\n")
}

func (w wireGuard) SetPeer(key identity.WireGuardKey, at conn.Endpoint, addr netip.Addr) error {
	config := fmt.Sprintf("public_key=%x\nendpoint=%s\n", key[:], at.DstToString())
	for _, prefix := range AllowedIPs(addr) {
		config += "allowed_ip=" + prefix.String() + "\n"
	}
	return w.IpcSet(config)
}

func (w wireGuard) RemovePeer(key identity.WireGuardKey) error {
	return w.IpcSet(fmt.Sprintf("public_key=%x\nremove=true\n", key[:]))
}

func (w wireGuard) Initiate(key identity.WireGuardKey) error {
	if peer := w.LookupPeer(device.NoisePublicKey(key)); peer != nil {
		return peer.SendHandshakeInitiation(false)
	}
	return nil
}
