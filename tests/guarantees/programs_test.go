package guarantees

import (
	"context"
	"fmt"
	"io"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/tests/internal/traffic"
)

// programHabit says when a program of TestGuarantees closes its port. It always opens the port again.
type programHabit string

const (
	staysOpen programHabit = "stays open" // closes only after a hangup, like a logger
	timesOut  programHabit = "times out"  // closes when responses stop, like Z-Wave JS
	exitsSoon programHabit = "exits"      // closes after each command, like a shell script
)

// writeStyle says how a program writes each command.
type writeStyle string

const (
	inOneWrite writeStyle = "in one write"
	inPieces   writeStyle = "in pieces"    // three bytes at a time, 2 ms apart
	afterAck   writeStyle = "after an ACK" // 10 ms after acknowledging a frame, like a Z-Wave program
)

const zwaveAck = "\x06"

// trialProgram writes numbered commands, and records what it sees.
type trialProgram struct {
	trial   *trial
	route   *trialRoute
	name    string
	habit   programHabit
	timeout time.Duration // for timesOut
	isIdle  bool          // it is silent for seconds between its commands
	random  *rand.Rand    // used only by run

	mu           sync.Mutex // guards the fields below, and the contents of openings
	openings     []*portOpening
	commands     []writtenCommand // indexed by command number
	responses    []commandID
	lastResponse time.Duration
}

// portOpening records one use of the port, from open to close.
type portOpening struct {
	opened, closed time.Duration
	wasHungUp      bool
	hasFailed      bool          // set only for a console that has exited with an error
	losses         client.Losses // set only for a Go port
}

type writtenCommand struct {
	id           commandID
	began        time.Duration // when the first write began
	longestPause time.Duration // between two of its writes
	at           time.Duration // when the write returned; the commands are too few to block it
	hasFailed    bool          // the write returned an error
	opening      *portOpening
}

func newTrialProgram(tr *trial, r *trialRoute, name string) *trialProgram {
	habit := pickOne(tr.random, staysOpen, timesOut, exitsSoon)
	return &trialProgram{
		trial: tr, route: r, name: name, habit: habit,
		isIdle:  habit == staysOpen && tr.random.IntN(2) == 0,
		timeout: pickDuration(tr.random, time.Second, 5*time.Second),
		random:  rand.New(rand.NewPCG(tr.random.Uint64(), 0)),
	}
}

// run opens and uses the port again and again, until ctx is done.
func (p *trialProgram) run(ctx context.Context) {
	pause := pickDuration(p.random, 0, time.Second)
	for {
		select {
		case <-time.After(pause):
		case <-ctx.Done():
			return
		}

		pause = pickDuration(p.random, time.Second, 2*time.Second)
		port, err := p.route.openPort(ctx, p.trial.desk)
		if err == nil {
			wasHungUp := p.use(ctx, port)
			if p.habit == timesOut && !wasHungUp {
				pause = pickOne(p.random, 0, 100*time.Millisecond, time.Second)
			}
		}
	}
}

// use writes commands and reads responses, and then closes the port.
func (p *trialProgram) use(ctx context.Context, port io.ReadWriteCloser) (wasHungUp bool) {
	opening := &portOpening{opened: p.trial.now()}
	p.mu.Lock()
	p.openings = append(p.openings, opening)
	p.mu.Unlock()

	readEnded := make(chan struct{})
	go func() {
		defer close(readEnded)
		readCommands(port, p.noteResponse)
	}()
	wasHungUp = p.writeCommands(ctx, port, opening, readEnded)
	closed := p.trial.now()
	_ = port.Close()
	<-readEnded

	p.mu.Lock()
	defer p.mu.Unlock()
	opening.closed, opening.wasHungUp = closed, wasHungUp
	if goPort, ok := port.(*client.Port); ok {
		opening.losses = goPort.Losses()
	}
	if console, ok := port.(*consolePort); ok {
		opening.hasFailed = console.hasFailed
	}
	return wasHungUp
}

// writeCommands returns when the program wants to close its port, or is hung up.
func (p *trialProgram) writeCommands(ctx context.Context, port io.Writer, opening *portOpening, readEnded <-chan struct{}) (wasHungUp bool) {
	for {
		if err := p.write(port, opening); err != nil {
			return true
		}
		// Between two writes, the program could be hung up without ever noticing it.
		if p.habit == exitsSoon && p.route.style == inOneWrite && p.random.IntN(4) == 0 {
			return false // close the port without waiting for the response
		}

		select {
		case <-time.After(p.timeToNextCommand()):
		case <-readEnded:
			return true
		case <-ctx.Done():
			return false
		}

		p.mu.Lock()
		silence := p.trial.now() - max(p.lastResponse, opening.opened)
		p.mu.Unlock()
		hasTimedOut := p.habit == timesOut && silence > p.timeout
		if hasTimedOut || p.habit == exitsSoon {
			return false
		}
	}
}

// longestIdle is the longest time for which an idle program is silent.
const longestIdle = 4 * time.Second

func (p *trialProgram) timeToNextCommand() time.Duration {
	if p.isIdle {
		return pickDuration(p.random, longestIdle/2, longestIdle)
	}
	return pickDuration(p.random, 100*time.Millisecond, 700*time.Millisecond)
}

func (p *trialProgram) write(port io.Writer, opening *portOpening) (err error) {
	c := writtenCommand{id: commandID{p.route.name, p.name, len(p.commands)}, began: p.trial.now(), opening: opening}
	text := []byte(c.id.String())
	pieces, pause := [][]byte{text}, time.Duration(0)
	switch p.route.style {
	case inPieces:
		pieces, pause = slices.Collect(slices.Chunk(text, 3)), 2*time.Millisecond
	case afterAck:
		pieces, pause = [][]byte{[]byte(zwaveAck), text}, 10*time.Millisecond
	}

	for i, previous := 0, c.began; i < len(pieces) && err == nil; i++ {
		if i > 0 {
			time.Sleep(pause)
		}
		began := p.trial.now()
		_, err = port.Write(pieces[i])
		c.at = p.trial.now()
		c.longestPause = max(c.longestPause, c.at-previous)
		previous = began
	}

	c.hasFailed = err != nil
	p.mu.Lock()
	defer p.mu.Unlock()
	p.commands = append(p.commands, c)
	return err
}

func (p *trialProgram) noteResponse(id commandID, _ string) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.responses = append(p.responses, id)
	p.lastResponse = p.trial.now()
}

// hasResponseSince reports whether the program has read the response to a command that it wrote after that time.
func (p *trialProgram) hasResponseSince(since time.Duration) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return slices.ContainsFunc(p.commands, func(c writtenCommand) bool { return c.at > since && slices.Contains(p.responses, c.id) })
}

// timeline lists the opens, closes and writes. It omits a write whose neighbours had the same outcome.
func (p *trialProgram) timeline(arrivals map[commandID]time.Duration) (entries []timelineEntry) {
	p.mu.Lock()
	defer p.mu.Unlock()
	add := func(at time.Duration, text string) { entries = append(entries, timelineEntry{at, p.name + " " + text}) }
	fate := func(c writtenCommand) string {
		arrived, hasArrived := arrivals[c.id]
		switch {
		case c.hasFailed:
			return "the write fails"
		case !hasArrived:
			return "lost"
		case arrived-c.at < traffic.InFlight:
			return "on time"
		}
		return fmt.Sprintf("arrives at %.1fs", arrived.Seconds())
	}

	for _, opening := range p.openings {
		add(opening.opened, "opens the port")
		commands := slices.DeleteFunc(slices.Clone(p.commands), func(c writtenCommand) bool { return c.opening != opening })
		for i, c := range commands {
			isOuter := i == 0 || i == len(commands)-1
			if isOuter || fate(commands[i-1]) != fate(c) || fate(commands[i+1]) != fate(c) {
				add(c.at, fmt.Sprintf("writes %v: %s", c.id, fate(c)))
			}
		}

		switch {
		case opening.wasHungUp:
			add(opening.closed, "is hung up")
		case opening.closed > 0:
			add(opening.closed, "closes the port")
		}
	}
	return entries
}
