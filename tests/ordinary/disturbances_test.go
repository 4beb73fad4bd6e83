package ordinary

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"time"

	"golang.org/x/sys/unix"

	"github.com/serialspan/serialspan/tests/internal/lab"
)

// No program uses the spare device. A reload switches its line settings or the address of its attachment.
const spareDevice = "spare"

var (
	spareLines     = [2]string{"1200n81", "2400n81"}
	spareAddresses = [2]string{"127.0.0.1:3998", "127.0.0.1:3999"}
)

// disturbance is something harmless that happens during the day.
type disturbance struct {
	period // in which it can delay a command
	text   string
}

// disturb causes a disturbance every few seconds, until the day is over.
func (s *site) disturb() {
	dice := s.dice("disturbances")
	choices := []func(*rand.Rand) disturbance{s.pause, s.pause, s.pause, s.losePacket, s.losePacket, s.reload}
	for {
		time.Sleep(between(dice, disturbanceSpacing, disturbanceSpacing+2*time.Second))
		if !s.hours.contains(time.Now()) {
			return
		}
		s.diary.addDisturbance(choices[dice.IntN(len(choices))](dice))
	}
}

// pause keeps an agent from running, as a busy host does.
func (s *site) pause(dice *rand.Rand) disturbance {
	agent := []*lab.Agent{s.server, s.server, s.shed}[dice.IntN(3)]
	length := min(longestPause, longestWait-s.roundTripAt(time.Now()))
	if dice.IntN(2) == 0 {
		length = between(dice, shortestPause, length)
	}

	// The agents' timers tick at each full second.
	lead := between(dice, length/10, length*9/10)
	if isAcrossTick := dice.IntN(10) < 6; isAcrossTick {
		sleepUntil(time.Now().Add(lead).Truncate(time.Second).Add(time.Second - lead))
	}

	began := time.Now()
	_ = unix.Kill(agent.PID, unix.SIGSTOP) // the audit notices an agent that has exited
	time.Sleep(length)
	_ = unix.Kill(agent.PID, unix.SIGCONT)
	return disturbance{period{began, began.Add(length)}, fmt.Sprintf("%s is paused for %v", agent.Name, length.Round(time.Millisecond))}
}

// losePacket drops one packet. Sending it again can take two round trips, so a slow link gets a pause instead.
func (s *site) losePacket(dice *rand.Rand) disturbance {
	now := time.Now()
	roundTrip := s.roundTripAt(now)
	if 3*roundTrip > longestWait {
		return s.pause(dice)
	}

	[]*lab.WANDirection{s.wan.Up, s.wan.Down}[dice.IntN(2)].LoseNext()
	return disturbance{period{now, now.Add(2 * roundTrip)}, "a packet is lost"}
}

// reload edits an agent's configuration, and waits until the change has taken effect.
func (s *site) reload(dice *rand.Rand) disturbance {
	agent, values, inEffect := s.shed, spareLines, s.spareLine
	if dice.IntN(2) == 0 {
		agent, values, inEffect = s.server, spareAddresses, s.spareAddress
	}

	old, next := values[0], values[1]
	if inEffect() == next {
		old, next = next, old
	}
	began := time.Now()
	err := replaceInFile(filepath.Join(agent.Dir, "serialspan.yaml"), old, next)

	for inEffect() != next && time.Since(began) < programTimeout {
		time.Sleep(100 * time.Millisecond)
	}
	if got := inEffect(); got != next {
		s.noteFault(nil, period{began, time.Now()}, "after a reload, %s uses %q, want %q (error: %v)", agent.Name, got, next, err)
	}
	return disturbance{period{began, began}, agent.Name + " reloads its configuration"}
}

func (s *site) spareLine() string {
	resolved, _ := s.shed.Client().Resolve(s.t.Context(), spareDevice) // an error gives the wrong value
	return resolved.Device.Line
}

func (s *site) spareAddress() string {
	attachments, _ := s.server.Client().Attachments(s.t.Context()) // an error gives the wrong value
	for _, a := range attachments {
		if a.Device == spareDevice {
			return a.Where
		}
	}
	return ""
}

// replaceInFile edits a file as an editor does, by renaming a new one.
func replaceInFile(path, old, next string) error {
	text, err := os.ReadFile(path)
	if err != nil {
		return err
	}
	if err := os.WriteFile(path+".new", bytes.ReplaceAll(text, []byte(old), []byte(next)), 0o600); err != nil {
		return err
	}
	return os.Rename(path+".new", path)
}

// upload fills the queue of one host's uplink within 3 s, and drains it again. It keeps clear of the ends of the busy
// time, so that nothing that began outside it meets the upload.
func (s *site) upload() {
	if s.link.uploader == "" {
		return
	}
	uplink := s.wan.Up
	if s.link.uploader == "server" {
		uplink = s.wan.Down
	}

	const steps, stepTime = 30, 100 * time.Millisecond
	ramp := func(from time.Time, text string, share func(step int) int) {
		sleepUntil(from)
		s.diary.addDisturbance(disturbance{period{from, from}, text})
		for step := 1; step <= steps; step++ {
			uplink.SetQueueing(uploadDelay * time.Duration(share(step)) / steps)
			time.Sleep(stepTime)
		}
	}
	ramp(s.busy.from.Add(3*time.Second), "the upload begins", func(step int) int { return step })
	ramp(s.busy.until.Add(-steps*stepTime-time.Second), "the upload ends", func(step int) int { return steps - step })
}
