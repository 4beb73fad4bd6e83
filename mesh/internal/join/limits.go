package join

import "time"

const (
	// FirstLen is the exact length of message 1 and the longest of message 2, in
	// bytes: it passes any IPv6 path (1280 - 40 - 8 = 1232).
	FirstLen = 1200

	// Lifetime is how long either side waits for the next message of a
	// handshake.
	Lifetime = 5 * time.Second

	// maxIncoming bounds the handshakes that wait for a message 3, each of about
	// 3 kB. The rate limit allows just as many: answerBurst + answerRate·Lifetime =
	// 56 + 40·5 = 256.
	maxIncoming = 256

	// maxOutgoing bounds the handshakes that this node has begun. Then a new one
	// replaces the oldest.
	maxOutgoing = 64

	// maxFailures is how often a message for one handshake may fail to open
	// before the handshake is given up: each failure costs up to three X25519.
	maxFailures = 8

	// maxAnsweredKeys bounds the remembered ephemeral keys of answered messages 1,
	// 16 bytes each. Only holders of the secret add to them. At the full answerRate
	// they cover the last 8192/40 = 204 s, in a quiet mesh years.
	maxAnsweredKeys = 8192

	// maxSources bounds the sources (an IPv4 address or an IPv6 /64) for which rates
	// and junk are counted. Then a new one replaces the one idle for longest.
	maxSources = 1024
)

// Rate limits: how many per second, and how many at once. To try to open a datagram
// takes a few microseconds, because message 1 needs symmetric cryptography only. An
// answer takes about four X25519 and a signature check, 1 ms on a thin client: 40/s are
// 4 % of one core there. Junk does not use up the limit of answers, because that counts
// only messages that have opened.
const (
	openRate, openBurst                   = 4000, 4000
	openRatePerSource, openBurstPerSource = 200, 400

	responseRate, responseBurst                   = 40, 56
	responseRatePerSource, responseBurstPerSource = 8, 24 // a site behind one address
)
