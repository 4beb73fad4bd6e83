package tunnel

// SendPacket passes a packet to WireGuard as it is.
func (t *Tunnel) SendPacket(b []byte) error {
	p := new(packet)
	p.n = copy(p.buf[:], b)
	return t.ep.send(p)
}
