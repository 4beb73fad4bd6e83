package gateway

import "time"

// tcpInfo is one report of the kernel about a TCP connection. A field that the kernel lacks is 0.
type tcpInfo struct {
	acked           uint64 // acknowledged bytes, plus 1 for the SYN; since Linux 4.1
	queued          int    // bytes in the socket that are not acknowledged; needed only without acked
	window          uint32 // the gateway's TCP window in bytes; since Linux 5.4
	segmentSize     uint32
	packetsInFlight uint32
	probes          uint8 // keepalives and window probes that have had no response
	silence         time.Duration
	bytesIn         uint64 // received bytes; 0 without segmentsIn
	segmentsIn      uint32 // received segments with data; since Linux 4.6
}

// tcpHistory turns the successive reports about one connection into its state. The zero value is a new connection.
type tcpHistory struct {
	acked       uint64
	knowsWindow bool // the kernel reports the gateway's window
}

// stateAfter returns the state of a connection to which sent bytes have been written.
func (h *tcpHistory) stateAfter(info tcpInfo, sent uint64) socketState {
	if info.acked > 0 {
		h.acked = info.acked - 1
	} else { // the queue also has the bytes of a write that is still in progress, and sent does not
		h.acked = max(h.acked, sent-min(sent, uint64(info.queued)))
	}
	h.knowsWindow = h.knowsWindow || info.window > 0

	state := socketState{
		unacked:      int(sent - min(sent, h.acked)),
		isInFlight:   info.packetsInFlight > 0,
		isProbing:    info.probes > 0,
		silence:      info.silence,
		knowsSilence: true,
	}
	if h.knowsWindow {
		state.isFull = !state.isInFlight && info.window < info.segmentSize
	} else { // the kernel also holds bytes back if it has no route, but then its probes get no response
		state.isFull = state.unacked > 0 && !state.isInFlight && !state.isProbing
	}
	return state
}
