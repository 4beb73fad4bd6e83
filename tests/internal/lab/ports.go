package lab

import (
	"net"
	"testing"
)

// FreeUDP returns an unused UDP address on the loopback interface.
func FreeUDP(t *testing.T) string {
	t.Helper()
	conn, err := net.ListenPacket("udp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = conn.Close() }()
	return conn.LocalAddr().String()
}

// FreeTCP returns a TCP address on loopback that nobody listens on.
func FreeTCP(t *testing.T) string {
	t.Helper()
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = listener.Close() }()
	return listener.Addr().String()
}

// MeshPort is the agent's default UDP port.
const MeshPort = 51821
