package lifecycle

import "github.com/serialspan/serialspan/bridge/session"

var (
	zwaveStick   = Found{IsZWave: true}
	zwaveMissing = Ended{Cause: NotFound, WasZWave: true}

	onPTY    = Config{ZWaveWait: ZWaveWaitsAlways}
	onSocket = Config{ZWaveWait: ZWaveWaitsAlways, FailFast: true}
)

var absentZWave = []scenario{
	{rule: "a program waits for a Z-Wave stick whose host does not respond", config: onPTY, steps: []step{
		{0, zwaveStick, "continue"},
		{5, unreachable, "retry"},
		{15, ready, "start over"},
		{600, ready, "connect within 15s"},
	}},
	{rule: "a client waits for a Z-Wave stick that is missing from the registry", config: onSocket, steps: []step{
		{0, zwaveMissing, "retry"},
		{15, ready, "start over"},
	}},
	{rule: "a client waits for an owner that has not found its Z-Wave stick yet", config: onSocket, steps: []step{
		{0, zwaveStick, "continue"},
		{0, refusal(session.CodeGone), "end session, retry after a full pause"},
	}},
	{rule: "a client that has closed does not wait for a Z-Wave stick", config: onSocket, steps: []step{
		{0, zwaveMissing, "retry"},
		{1, ProgramClosed{}, "continue"},
		{2, zwaveMissing, "hang up: refused"},
	}},
	{rule: "a closed program's wait for a Z-Wave stick does not hang up the next program", config: onPTY, steps: []step{
		{0, zwaveMissing, "retry"},
		{6, ProgramClosed{}, "continue"},
		{15, ready, "start over"},
	}},
	{rule: "a program that has had its Z-Wave stick is hung up", config: onPTY, steps: []step{
		{0, zwaveStick, "continue"},
		{0, newSession, "continue"},
		{60, streamBroke, "retry at once, reset backoff"},
		{65, zwaveMissing, "retry"},
		{75, ready, "end session, hang up: hold expired"},
	}},
	{rule: "a program does not wait for a busy Z-Wave stick", config: onPTY, steps: []step{
		{0, zwaveStick, "continue"},
		{0, refusal(session.CodeOccupied), "end session, retry after a full pause"},
		{15, ready, "end session, hang up: hold expired"},
	}},
	{rule: "a client is refused at once by a busy Z-Wave stick", config: onSocket, steps: []step{
		{0, zwaveStick, "continue"},
		{0, refusal(session.CodeBusy), "end session, hang up: refused"},
	}},
	{rule: "a client does not wait for a device that is no longer a Z-Wave stick", config: onSocket, steps: []step{
		{0, zwaveMissing, "retry"},
		{1, plainDevice, "continue"},
		{1, refusal(session.CodeGone), "end session, hang up: refused"},
	}},
	{rule: "with an assist, a client waits for the hold time", config: Config{ZWaveWait: ZWaveWaitsForHold, FailFast: true}, steps: []step{
		{0, zwaveMissing, "retry"},
		{15, ready, "end session, hang up: hold expired"},
	}},
	{rule: "other programs do not wait for a Z-Wave stick", config: Config{FailFast: true}, steps: []step{
		{0, zwaveMissing, "hang up: refused"},
	}},
}
