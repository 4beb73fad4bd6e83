package lifecycle

import "github.com/serialspan/serialspan/bridge/session"

var (
	auto = Config{Hangup: HangupAuto}

	harmless  = Ready{Hold: hold, Stakes: Stakes{IsHarmless: true}}
	lingering = Ready{Hold: hold, Stakes: Stakes{Lingers: true}}
)

var stakes = []scenario{
	{rule: "a program that loses nothing keeps its port, and does not take the device back", config: auto, steps: []step{
		{5, unreachable, "retry"},
		{15, harmless, "start over"},
		{600, harmless, "connect politely within 15s"},
		{600, refusal(session.CodeBusy), "end session, retry after a full pause"},
		{700, harmless, "connect politely within 15s"},
	}},
	{rule: "the first command in a long wait gets one hold time, and later ones share it", config: auto, steps: []step{
		{5, unreachable, "retry"},
		{15, harmless, "start over"},
		{100, Commanded{}, "continue"},
		{105, ready, "connect politely within 10s"},
		{110, Commanded{}, "continue"},
		{115, ready, "end session, hang up: hold expired"},
	}},
	{rule: "a command before the end of the hold time does not extend it", config: auto, steps: []step{
		{5, unreachable, "retry"},
		{10, Commanded{}, "continue"},
		{15, ready, "end session, hang up: hold expired"},
	}},
	{rule: "a listener tries to resume its session for five minutes", config: auto, steps: []step{
		{5, unreachable, "retry"},
		{299, lingering, "connect politely within 15s"},
		{300, lingering, "end session, hang up: hold expired"},
	}},
	{rule: "a program whose device was taken is hung up whatever it loses", config: auto, steps: []step{
		{0, refusal(session.CodeKicked), "end session, retry after a full pause"},
		{15, harmless, "end session, hang up: hold expired"},
	}},
	{rule: "a closed program is not kept", config: auto, steps: []step{
		{5, unreachable, "retry"},
		{6, ProgramClosed{}, "continue"},
		{15, harmless, "end session, hang up: hold expired"},
	}},
	{rule: "a new client waits for an absent generic device, but not for a busy one", config: Config{Hangup: HangupAuto, FailFast: true}, steps: []step{
		{0, Ended{Cause: NotFound, Stakes: Stakes{IsHarmless: true, IsGeneric: true}}, "retry"},
		{1, Ended{Cause: Closed, Code: session.CodeBusy, Stakes: Stakes{IsHarmless: true, IsGeneric: true}}, "end session, hang up: refused"},
	}},
}
