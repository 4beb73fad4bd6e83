package lifecycle

import (
	"time"

	"github.com/serialspan/serialspan/bridge/session"
)

const longHold = 10 * time.Minute

var (
	script  = Exit{Rule: ExitRule{Wait: hold, Hold: longHold}}
	receipt = Exit{Rule: ExitRule{Wait: hold, Hold: longHold, IsPrinter: true}}
)

// printerOnFor returns the facts for a receipt whose printer has been connected for the time present.
func printerOnFor(present time.Duration) Exit {
	e := receipt
	e.Rule.Present = present
	return e
}

var exits = []scenario{
	{rule: "a closed program gets the exit wait instead of a long hold, and the port stays", config: Config{OutlastsExitWait: true}, steps: []step{
		{0, Ready{Hold: longHold, Exit: script}, "connect within 10m0s"},
		{1, ProgramClosed{}, "continue"},
		{5, Ready{Hold: longHold, Exit: script}, "connect within 10s"},
		{15, Ready{Hold: longHold, Exit: script}, "end session, expire"},
	}},
	{rule: "a closed program's time in a queue counts once", config: Config{HasClosed: true, Waited: 4 * time.Second}, steps: []step{
		{0, Ready{Hold: hold, Exit: Exit{Rule: script.Rule, Queued: 6 * time.Second}}, "connect within 9s"},
	}},
	{rule: "a closed program on a PTY does not hang up the next one", config: Config{Hangup: HangupAuto, IsPTY: true}, steps: []step{
		{1, ProgramClosed{}, "continue"},
		{15, Ready{Hold: hold, Exit: script}, "end session, expire"},
	}},
	{rule: "a closed program that has had a session gets the hold time", steps: []step{
		{0, newSession, "continue"},
		{10, streamBroke, "retry at once, reset backoff"},
		{11, ProgramClosed{}, "continue"},
		{70, Ready{Hold: longHold, Exit: script}, "connect within 9m0s"},
		{610, Ready{Hold: longHold, Exit: script}, "end session, expire"},
	}},
	{rule: "a receipt reaches a printer that has stayed on", config: Config{HasClosed: true}, steps: []step{
		{100, Ready{Hold: longHold, Exit: receipt}, "connect within 8m20s"},
		{100, Offered{Exit: printerOnFor(time.Hour)}, "continue"},
	}},
	{rule: "a receipt does not reach a printer that was off", config: Config{HasClosed: true, OutlastsExitWait: true}, steps: []step{
		{100, Offered{Exit: printerOnFor(time.Second)}, "decline"},
		{100, Ready{Hold: longHold, Exit: receipt}, "end session, expire"},
	}},
	{rule: "nor does the rest of a job", config: Config{HasClosed: true}, from: State{HadSession: true}, steps: []step{
		{100, Offered{Outage: 14 * time.Second, Exit: printerOnFor(time.Second)}, "continue"},
		{200, Offered{Outage: 15 * time.Second, Exit: printerOnFor(time.Second)}, "decline"},
	}},
	{rule: "a reply reader is hung up if the command before it is lost", steps: []step{
		{20, LastBytesLost{}, "continue"},
		{20, LastBytesLost{HasReplyReader: true}, "hang up: reply lost"},
	}},
	{rule: "never keeps the port of a reply reader", config: never, steps: []step{
		{20, LastBytesLost{HasReplyReader: true}, "continue"},
	}},
}

var offers = []scenario{
	{rule: "a first session is declined after the owner's shorter hold time", config: Config{Waited: 5 * time.Second}, steps: []step{
		{9, Offered{Hold: longHold, OwnerHold: hold}, "continue"},
		{10, Offered{Hold: longHold, OwnerHold: hold}, "decline, adopt the owner's hold"},
	}},
	{rule: "a first session is declined after a suspend", steps: []step{
		{0, Offered{FollowsSuspend: true}, "decline"},
	}},
	{rule: "a waiter keeps its turn after a suspend", config: waiter, steps: []step{
		{0, Offered{FollowsSuspend: true}, "continue"},
	}},
	{rule: "a job does not continue on a printer that may have been off", config: auto, steps: []step{
		{0, Offered{PrinterLostPower: true}, "hang up: printer lost power"},
	}},
	{rule: "a session that has lingered is resumed only for a program that still lingers", config: auto, from: State{HadSession: true}, steps: []step{
		{60, Offered{Resumed: true, HasOnlyLingered: true, Stakes: Stakes{Lingers: true}}, "continue"},
		{60, Offered{Resumed: true, HasOnlyLingered: true}, "decline"},
		{60, Offered{HasOnlyLingered: true}, "continue"},
	}},
}

var losses = []scenario{
	{rule: "auto hangs up an open program for any loss", config: auto, steps: []step{
		{0, Lost{HasClosed: true}, "continue"},
		{0, Lost{}, "hang up: data lost"},
	}},
	{rule: "other values hang up only for a printer's power", config: Config{Hangup: HangupReplug}, steps: []step{
		{0, Lost{}, "continue"},
		{0, Lost{IsPrinterPower: true}, "hang up: printer lost power"},
	}},
	{rule: "a waiter's losses and stakes do not count", config: Config{Hangup: HangupAuto, IsWaiter: true}, steps: []step{
		{0, Lost{}, "continue"},
		{5, unreachable, "retry"},
		{15, harmless, "end session, hang up: hold expired"},
	}},
}

var printerClients = []scenario{
	{rule: "a socket's new client waits for its turn at a printer", config: Config{FailFast: true, IsSocket: true}, steps: []step{
		{0, Ended{Cause: Closed, Code: session.CodeBusy, Printer: PrinterInTurn}, "retry"},
		{1, Ended{Cause: NotFound, Printer: DeviceAway}, "hang up: refused"},
	}},
	{rule: "it waits for an absent printer once its gateway was silent", config: Config{FailFast: true, IsSocket: true}, steps: []step{
		{0, Ended{Cause: NotFound, Printer: PrinterSilent}, "retry"},
		{1, Ended{Cause: NotFound, Printer: DeviceAway}, "retry"},
		{2, refusal(session.CodeRefused), "end session, hang up: refused"},
	}},
	{rule: "a Go program is told at once", config: Config{FailFast: true}, steps: []step{
		{0, Ended{Cause: Closed, Code: session.CodeBusy, Printer: PrinterInTurn}, "end session, hang up: refused"},
	}},
}
