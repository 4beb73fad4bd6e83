package ordinary

import (
	"fmt"
	"hash/fnv"
	"math/rand/v2"
	"sync"
	"testing"
	"time"

	"github.com/serialspan/serialspan/tests/internal/lab"
	"github.com/serialspan/serialspan/tests/internal/releases"
	"github.com/serialspan/serialspan/tests/seeds"
)

// These limits say what counts as ordinary. They follow from the bound in docs/locks.md, "How late a command can be".
const (
	dayLength = 100 * time.Second // programs send commands for this long

	shortestIdle = 100 * time.Millisecond
	usualIdle    = 20 * time.Second // the longest idle time, apart from longestIdle
	longestIdle  = 70 * time.Second // a third of the programs are idle for this long, once

	shortestPause = 20 * time.Millisecond // of an agent
	longestPause  = 400 * time.Millisecond
	uploadDelay   = 700 * time.Millisecond

	// The round trip plus one disturbance stays below longestWait, because an open takes a round trip, and the
	// shortest max_stale here is 1 s.
	longestWait = 900 * time.Millisecond
	// Disturbances are at least this far apart, so that no command meets two.
	disturbanceSpacing = 3 * time.Second
	// During an upload, a port stays closed for this long. Two sessions in a row take longer than the rule allows.
	restInUpload = 3 * time.Second
)

// TestOrdinaryDay runs many devices and programs side by side, with real agents in real time.
//
//	programs ─ each kind of port ─ agent "server" ═══ each kind of link ═══ agent "shed" ─ each kind of device
//
// Programs are mostly idle. Agents are paused briefly, single packets are lost, the configuration is reloaded, and
// status is polled. None of that is serious, so the check needs no model of the product:
//
// Every byte arrives once and in order. No port is hung up, every command exits with 0, no gap is counted, and no
// host has a problem.
//
// A seed takes about two minutes. It determines which devices use which link, the idle times and the disturbances.
func TestOrdinaryDay(t *testing.T) {
	lab.NeedRoot(t)
	lab.NeedTools(t, "nft", "ser2net", "socat")
	binary, owner := releases.ProgramUnderTest(t), releases.OwnerUnderTest(t)
	raisePriority(t)

	days := 1
	if seeds.IsFresh(t) {
		days = 5
	}
	for seed := range seeds.Few(t, days) {
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) { runDay(t, day{binary: binary, owner: owner, seed: seed}) })
	}
}

// day is what the sites of one run have in common.
type day struct {
	binary string
	owner  string // the binary of the host with the devices
	seed   uint64
	stalls *stallWatch
}

// dice returns a source of random numbers for one purpose, so that goroutines need not share one.
func (d day) dice(purpose string) *rand.Rand {
	hash := fnv.New64a()
	_, _ = hash.Write([]byte(purpose))
	return rand.New(rand.NewPCG(d.seed, hash.Sum64()))
}

// runDay runs a site for each link. t.Parallel would run only as many of them at once as there are CPUs.
func runDay(t *testing.T, d day) {
	d.stalls = watchStalls(t)
	links := planLinks(d.dice("links"))
	casts := spreadRoles(d.dice("roles"), len(links))

	var sites sync.WaitGroup
	for i, l := range links {
		sites.Go(func() {
			t.Run(l.name, func(t *testing.T) { runSite(t, d, l, casts[i]) })
		})
	}
	sites.Wait()
	t.Log(d.stalls)
}

// period is a span of time.
type period struct{ from, until time.Time }

func (p period) contains(t time.Time) bool { return !t.Before(p.from) && t.Before(p.until) }

// overlap returns how much time two periods have in common.
func (p period) overlap(q period) time.Duration {
	return max(0, min(p.until.Sub(p.from), p.until.Sub(q.from), q.until.Sub(p.from), q.until.Sub(q.from)))
}

func between(dice *rand.Rand, least, most time.Duration) time.Duration {
	return least + time.Duration(dice.Int64N(int64(most-least)+1))
}

func sleepUntil(t time.Time) { time.Sleep(time.Until(t)) }
