package dialogue

import "time"

// These durations describe the link.
const (
	// noticeableDelay is the delay by the link from which a program may have timed out. It covers the scheduling of two
	// busy hosts, and the silences that the owner does not report.
	noticeableDelay = 150 * time.Millisecond
	// pulseInterval lets Dialogue.pulse detect each noticeable pause of this process. It overstates one by up to this much.
	pulseInterval = noticeableDelay / 2
	// blindDelay is the delay from which a response is late for a program whose input is hidden, unless its timeout is
	// known to be shorter. A lost packet or a short pause of an agent causes less.
	blindDelay = 450 * time.Millisecond
	// steadyTime is how long a measurement of the link counts, at least. A longer round trip that outlasts it is the
	// link's new state, and no longer a delay.
	steadyTime = time.Minute
	// slowOpen is how long a first response may take without an outage, as when a gateway connects.
	slowOpen = 2500 * time.Millisecond
)

// These durations describe devices.
const (
	// responseLength is how long after its first byte a response of an unknown syntax ends. Later bytes are unasked.
	responseLength = time.Second
	// lateSilence ends a late response that stays incomplete. It is the byte timeout of libmodbus.
	lateSilence = 500 * time.Millisecond
	// lastResponseTime is how far into a gap a poller's device may still have been responding. That is not a missed report.
	lastResponseTime = 2 * time.Second
)

// These durations describe programs.
const (
	// modbusOverlap is the shortest timeout of a Modbus program, that of minimalmodbus, less a margin.
	modbusOverlap = 40 * time.Millisecond
	// shortestWait is how long any other program must stay silent after a write to count as waiting for a response. A
	// shell needs less to start its next command.
	shortestWait = 200 * time.Millisecond
	// longestTimeout is longer than the default timeouts of common Modbus and SCPI libraries.
	longestTimeout = 10 * time.Second
	// retryWait is how long a program has to repeat a request that got no response, beyond its usual rest.
	retryWait = 15 * time.Second
	// backOffTime is how long a program may stay silent after a timeout. Some pause before they retry.
	backOffTime = time.Minute
	// maxRest limits program.rest, so that one idle night does not keep a response back for hours.
	maxRest = 10 * time.Minute
	// irregularWait is the most that the past intervals of an irregular write add to its time for a retry.
	irregularWait = 30 * time.Second
	// setupTime is how long after its open a program may set its device up, and still count as only listening.
	setupTime = 10 * time.Second
	// jobRest is the shortest time between a command, or its response, and the next one that ends a job. A sender
	// streams its lines faster, and a service that switches something rests longer.
	jobRest = 500 * time.Millisecond
	// lingerAfter is the age from which a session may linger. A script that polls once does not pay for the control.
	lingerAfter = time.Second
)

// These durations describe how a program reads a PTY.
const (
	// offerPoll is the interval between two checks of its input. A program that is blocked in a read needs less.
	offerPoll = time.Millisecond
	// offerTime is how long the first byte of a response is on offer. It lets a busy host schedule such a program.
	offerTime = 20 * time.Millisecond
	// readTime is how long a waiting program may leave its input unread, if it checks on a tick.
	readTime = 100 * time.Millisecond
	// wholeOfferTime is how long a whole response is on offer to such a program.
	wholeOfferTime = readTime + offerTime
)
