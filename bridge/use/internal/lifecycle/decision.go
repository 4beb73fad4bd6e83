package lifecycle

import "time"

// Decision is what a use must do after an Event. The zero value means that it continues as before.
type Decision struct {
	Action Action
	// EndsSession tells the use to end its session, if it has one, before the Action.
	EndsSession bool

	// Limit is the time allowed for a Connect attempt, including the pause after it.
	Limit time.Duration
	// IsPolite says that the Connect attempt must not take the device from another program.
	IsPolite bool

	// Pause is the pause before the next attempt, for Retry.
	Pause Pause
	// ResetsBackoff resets the backoff to its shortest pause.
	ResetsBackoff bool
	// Yields tells the use to wait for one more hold time after the Pause, so that another program gets the device first.
	Yields bool
	// IsQueued says that a waiter waits for a device that is in use.
	IsQueued bool
	// KeepsFailure says that the attempt was too short to be conclusive, so the previous failure remains the cause.
	KeepsFailure bool

	// AdoptsOwnerHold is set with Decline if Offered.OwnerHold replaces the hold time, which has then expired.
	AdoptsOwnerHold bool

	// SuggestsReplug is set with Continue if the program would have been hung up now under HangupReplug.
	SuggestsReplug bool

	// Reason is the reason for HangUp.
	Reason Reason
}

// Action is the main part of a Decision.
type Action uint8

// The actions.
const (
	Continue  Action = iota // change nothing
	Connect                 // try to get a stream
	Retry                   // pause, and then report Ready
	StartOver               // drop the session and all queued bytes, choose a new session ID, and then Retry
	Decline                 // close the session that the owner has offered
	HangUp                  // end the use, and close the program's port
	Expire                  // end the use of a closed program after its time, but leave the port to the next program
	Abandon                 // drop the bytes of the closed program, and end the use
)

// Pause says how long a use waits before its next attempt.
type Pause uint8

// The values of Pause. The use computes the backoff itself, because the lengths are random and the Machine is
// deterministic.
const (
	NoPause       Pause = iota
	RestOfBackoff       // the time of the failed attempt counts as part of the pause
	FullBackoff
)

// Reason is why a program is hung up.
type Reason uint8

// The reasons.
const (
	// HoldExpired means that the use has had no stream for the hold time.
	HoldExpired Reason = iota + 1
	// Refused means that the failure reported by Ended is permanent.
	Refused
	// TurnLost means that a waiter's session has expired, so another program may have used the device.
	TurnLost
	// HalfCloseEnded means that the session has ended while the program was only waiting for a response.
	HalfCloseEnded
	// ZigbeeLostPower means that a Zigbee stick is back, and may have lost power.
	ZigbeeLostPower
	// DeviceLostPower is the same for any other device, with HangupReplug.
	DeviceLostPower
	// RFXtrxLostPower is the same for an RFXtrx, except with HangupNever.
	RFXtrxLostPower
	// PrinterLostPower means that a job must not continue on a printer that may have been off.
	PrinterLostPower
	// DataLost means that the program has lost what a Lost event has reported.
	DataLost
	// ReplyLost means that a reply reader waits for the effect of a command that will never arrive.
	ReplyLost
)

func hangUp(reason Reason) Decision { return Decision{Action: HangUp, Reason: reason} }
