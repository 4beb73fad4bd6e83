package agent_test

import (
	"fmt"
	"math"
	"math/rand/v2"
	"net"
	"regexp"
	"slices"
	"strconv"
	"testing"
	"testing/synctest"
	"time"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/configs"
	"github.com/serialspan/serialspan/mesh/meshtest"
	"github.com/serialspan/serialspan/mesh/problem"
	"github.com/serialspan/serialspan/tests/scope"
	"github.com/serialspan/serialspan/tests/seeds"
)

// mobile describes a 9600 baud device on a cellular link.
func mobile(path thinPath, rate int) bandwidthSpec {
	return bandwidthSpec{path: path, rate: rate, queue: 2 * time.Second, roundTrip: 200 * time.Millisecond, piece: 16}
}

// A policed link drops packets instead of queueing them, so loss is the only congestion signal. The stream must
// still keep up. The path is direct, because a relayed stream sometimes falls behind; see docs/networks.md.
func TestPolicedLineCarriesADevice(t *testing.T) {
	lasts := 2 * time.Minute
	if scope.IsFullSize(t) {
		lasts = 8 * time.Minute // several times as long as a detected policer is remembered
	}

	synctest.Test(t, func(t *testing.T) {
		s := bandwidthSpec{path: thinDirect, rate: 32000, queue: time.Second, roundTrip: 60 * time.Millisecond, isPoliced: true, piece: 16}
		f := newBandwidthFixture(t, s, 1)
		f.throttle()
		got := f.stream(lasts)
		time.Sleep(lasts)
		delays, half := got.delays(0, lasts), int(lasts/pieceEvery/2)
		if _, isWhole := got.count(); !isWhole || got.hungUp() != nil || len(delays) <= half {
			t.Fatalf("%d pieces arrived (contiguous: %v, hang-up: %v); want more than %d, contiguous, and no hang-up", len(delays), isWhole, got.hungUp(), half)
		}
		if t.Logf("the median delay is %v", delays[half]); delays[half] > 2*time.Second {
			t.Errorf("the median delay is %v, want at most 2s", delays[half])
		}
	})
}

func TestPolicedLineCarriesADeviceAtFullSize(t *testing.T) { TestPolicedLineCarriesADevice(t) }

func TestThrottledLineCarriesADevice(t *testing.T) {
	for _, test := range []struct {
		spec  bandwidthSpec
		share float64
	}{{mobile(thinRelayed, 32000), 0.95}, {mobile(thinWebSocket, 64000), 0.95}} {
		if !scope.HasCase(t, test.spec.path == thinRelayed) {
			continue
		}
		synctest.Test(t, func(t *testing.T) {
			const lasts = 40 * time.Second
			f := newBandwidthFixture(t, test.spec, 1)
			f.throttle()
			got := f.stream(2 * lasts)
			time.Sleep(lasts)
			n, isWhole := got.count()
			if share := float64(n) / float64(lasts/pieceEvery); share < test.share || !isWhole || got.hungUp() != nil {
				t.Errorf("%v: %.0f %% arrived (contiguous: %v, hang-up: %v); want %.0f %%, contiguous, and no hang-up", test.spec, 100*share, isWhole, got.hungUp(), 100*test.share)
			}

			f.line.Set(meshtest.Shape{Delay: test.spec.roundTrip / 2})
			time.Sleep(21 * time.Second)
			if delay := slices.Max(got.delays(lasts+20*time.Second, 2*lasts)); delay > test.spec.roundTrip/2+5*time.Millisecond {
				t.Errorf("%v: 20s after throttling ended, the delay is %v; want about the one-way latency", test.spec, delay)
			}
		})
	}
}

func TestThrottledLineCarriesADeviceAtFullSize(t *testing.T) { TestThrottledLineCarriesADevice(t) }

// attach restarts desk with an attachment for the meter. The TCP port is deliberately in use, because a real
// listener would block virtual time.
func (f *bandwidthFixture) attach() {
	taken, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		f.t.Fatal(err)
	}
	f.t.Cleanup(func() { taken.Close() })
	f.desk.stop()
	f.desk.change = func(c *configs.Config) {
		c.Attachments = []client.AttachmentSpec{{Device: "meter", TCP: taken.Addr().String()}}
	}
	f.start(f.desk)
}

// At 32 kbit/s, a handshake adds 2 s to an open, so hosts that expect an open connect in advance. The open then
// takes one round trip, and the registry update for it is sent later.
func TestOpenOnAThinLine(t *testing.T) {
	restartOwner := func(f *bandwidthFixture) { f.shed.crash(); f.start(f.shed) }
	offer := func(f *bandwidthFixture) {
		f.desk.change = offering("desk", []string{"meter"}).change
		f.restart(f.desk)
	}
	claim := func(f *bandwidthFixture) { // connects to the owner in advance, as the Kubernetes plugin does for a pod
		f.restart(f.desk)
		time.Sleep(time.Minute)
		if err := f.desk.Connect(f.t.Context(), f.shed.Status().ID.String()); err != nil {
			f.t.Error(err)
		}
	}
	cut := func(f *bandwidthFixture) {
		f.line.Set(meshtest.Shape{Loss: 1})
		time.Sleep(time.Minute)
		f.line.Set(meshtest.Shape{Delay: f.spec.roundTrip / 2})
	}

	for name, test := range map[string]struct {
		metered, isReady bool
		steps            []func(*bandwidthFixture)
	}{
		"attached":                  {false, true, []func(*bandwidthFixture){(*bandwidthFixture).attach}},
		"offered":                   {false, true, []func(*bandwidthFixture){offer}},
		"claimed":                   {false, true, []func(*bandwidthFixture){claim}},
		"the owner has restarted":   {false, true, []func(*bandwidthFixture){(*bandwidthFixture).attach, restartOwner}},
		"after a cut":               {false, true, []func(*bandwidthFixture){(*bandwidthFixture).attach, cut}},
		"metered and opened before": {true, true, nil},
		"metered and only attached": {true, false, []func(*bandwidthFixture){(*bandwidthFixture).attach}},
	} {
		if !scope.HasCase(t, name == "attached" || name == "claimed") {
			continue
		}
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				s := mobile(thinDirect, 32000)
				s.metered = test.metered
				f := newBandwidthFixture(t, s, 1)
				f.program.Close()
				for _, step := range test.steps {
					time.Sleep(time.Minute)
					step(f)
				}
				time.Sleep(100 * time.Second)

				f.throttle()
				began := time.Now()
				if f.open(); time.Since(began) < time.Second != test.isReady {
					t.Errorf("the open took %v, want under 1s = %v", time.Since(began), test.isReady)
				}

				time.Sleep(time.Second)
				isFree := f.desk.resolves("meter")
				if test.isReady && !isFree() {
					t.Error("the registry update for the open was not delayed")
				}
				f.net.WaitFor(10*time.Second, "the news of the open", func() bool { return !isFree() })
			})
		})
	}
}

func TestOpenOnAThinLineAtFullSize(t *testing.T) { TestOpenOnAThinLine(t) }

// An open succeeds on a low-bandwidth link even if the hosts have to connect first. In one case, the link's queue
// is smaller than half a full-size packet.
func TestHostsConnectOnAThinLine(t *testing.T) {
	short := mobile(thinDirect, 32000)
	short.queue = 150 * time.Millisecond
	for s, within := range map[bandwidthSpec]time.Duration{mobile(thinRelayed, 16000): 8 * time.Second, short: 12 * time.Second} {
		if !scope.HasCase(t, s == short) {
			continue
		}
		synctest.Test(t, func(t *testing.T) {
			f := newBandwidthFixture(t, s, 1)
			f.program.Close()
			f.desk.stop() // closes the connection that the session used
			f.start(f.desk)
			time.Sleep(190 * time.Second) // let the hosts measure the link as loss-free

			f.throttle()
			began := time.Now()
			f.open()
			t.Logf("%v: open after %v", s, time.Since(began))
			if time.Since(began) > within {
				t.Errorf("%v: the device is not open within %v", s, within)
			}
		})
	}
}

func TestHostsConnectOnAThinLineAtFullSize(t *testing.T) { TestHostsConnectOnAThinLine(t) }

// A 115200 baud stream is throttled temporarily, on a link that can queue fewer than two full-size packets. The
// delay must return to normal afterwards.
func TestLineWithAShortQueueIsUsedWhenItIsFreeAgain(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const throttled, settled, lasts = 8 * time.Second, 30 * time.Second, 40 * time.Second
		s := bandwidthSpec{path: thinDirect, rate: 64000, queue: 200 * time.Millisecond, roundTrip: 200 * time.Millisecond, piece: 184}
		f := newBandwidthFixture(t, s, 1)
		f.throttle()
		got := f.stream(lasts)
		time.Sleep(throttled)
		f.line.Set(meshtest.Shape{Delay: s.roundTrip / 2})
		time.Sleep(lasts - throttled + time.Second)

		if n, isWhole := got.count(); n != int(lasts/pieceEvery) || !isWhole {
			t.Fatalf("%d pieces arrived (contiguous: %v, hang-up: %v), want all %d", n, isWhole, got.hungUp(), int(lasts/pieceEvery))
		}
		if delay := slices.Max(got.delays(0, throttled)); delay < time.Second {
			t.Errorf("the longest delay while throttled is %v, want at least 1s", delay)
		}
		if delay := slices.Max(got.delays(settled, lasts)); delay > s.roundTrip {
			t.Errorf("%v after throttling ended, the delay is %v; want at most %v", settled-throttled, delay, s.roundTrip)
		}
	})
}

func TestHigherLatencyIsNotCongestion(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const step, lasts, delay = time.Second, 12 * time.Second, 250 * time.Millisecond
		f := newBandwidthFixture(t, mobile(thinDirect, 0), 1)
		got := f.stream(lasts)
		time.Sleep(step)
		f.line.Set(meshtest.Shape{Delay: delay})
		time.Sleep(lasts)
		if longest := slices.Max(got.delays(step+8*time.Second, lasts)); longest > delay+5*time.Millisecond {
			t.Errorf("8s after the latency rose to %v, the delay is %v; want at most 5ms more", delay, longest)
		}
	})
}

func TestMeteredStreamIsGathered(t *testing.T) {
	for _, toDevice := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			const lasts = 20 * time.Second
			s := mobile(thinRelayed, 0)
			s.metered, s.toDevice = true, toDevice
			f := newBandwidthFixture(t, s, 1)
			got := f.stream(lasts)
			time.Sleep(time.Second) // wait for batching to start

			up, down := f.line.Bytes()
			time.Sleep(lasts - time.Second)
			bytes, received := f.line.Bytes()
			if bytes -= up; toDevice {
				bytes = received - down
			}
			time.Sleep(time.Second)

			n, _ := got.count()
			rate, delay := float64(bytes)*8/1000/(lasts-time.Second).Seconds(), slices.Max(got.delays(0, lasts))
			t.Logf("to the device %v: %.1f kbit/s", toDevice, rate)
			if rate > 32 || delay > s.roundTrip/2+105*time.Millisecond || n != int(lasts/pieceEvery) {
				t.Errorf("%v: %.1f kbit/s for %d pieces, delayed up to %v; want at most 32 kbit/s, all pieces, and at most 105ms of extra delay", s, rate, n, delay)
			}
		})
	}
}

func TestTooThinLineIsTheOnlyProblem(t *testing.T) {
	for _, toDevice := range []bool{false, true} {
		if toDevice && scope.IsShort() {
			break
		}
		synctest.Test(t, func(t *testing.T) {
			s := mobile(thinRelayed, 32000)
			s.piece, s.toDevice, s.queue = 64, toDevice, 5*time.Second
			f := newBandwidthFixture(t, s, 1)
			f.throttle()
			got := f.stream(90 * time.Second)
			time.Sleep(50 * time.Second)

			who := map[bool]string{false: "the device sends", true: "the program writes"}[toDevice]
			text := regexp.MustCompile(`^device meter: the link to host \w+ is too slow: ` + who + ` ([\d.]+) kbit/s, but the link carries only ([\d.]+) kbit/s`)
			for _, n := range []*node{f.shed, f.desk} {
				status := statusOf(n)
				if len(status.Problems) != 1 || status.ProblemDetails[0].Code != problem.PathThin || !text.MatchString(status.Problems[0]) {
					t.Fatalf("%v: %s reports %s, want only that the link is too slow", s, n.name, describe(status))
				}
				rates := text.FindStringSubmatch(status.Problems[0])
				written, _ := strconv.ParseFloat(rates[1], 64)
				carried, _ := strconv.ParseFloat(rates[2], 64)
				if math.Abs(written-s.payload()/1000) > 3 || carried < 8 || carried > 32 {
					t.Errorf("%v: %s reports %s, want the payload rate and a link rate of 8 to 32 kbit/s", s, n.name, describe(status))
				}
			}

			f.line.Set(meshtest.Shape{Delay: s.roundTrip / 2})
			time.Sleep(30 * time.Second)
			if _, isWhole := got.count(); !isWhole || got.hungUp() != nil || len(problems(f.shed))+len(problems(f.desk)) > 0 {
				t.Errorf("%v: after throttling: contiguous %v, hang-up %v, problems %q and %q; want contiguous data, no hang-up and no problems", s, isWhole, got.hungUp(), problems(f.shed), problems(f.desk))
			}
		})
	}
}

// An outage begins while commands are waiting to be batched. Batching must not let them arrive later than they
// otherwise could: a stream is abandoned after 2 s plus a round trip, and a resume discards stale data.
func TestGatheredCommandsDoNotOutliveACut(t *testing.T) {
	for seed := range seeds.Few(t, 4) {
		synctest.Test(t, func(t *testing.T) {
			random := rand.New(rand.NewPCG(seed, 0))
			s := mobile(thinRelayed, 0)
			s.metered, s.toDevice, s.maxStale = true, true, time.Second
			s.every = 2 * pieceEvery // far enough apart to count as separate commands
			f := newBandwidthFixture(t, s, seed)
			got := f.stream(20 * time.Second)
			time.Sleep(3*time.Second + time.Duration(random.IntN(100))*time.Millisecond)

			cut := time.Second + time.Duration(random.IntN(5000))*time.Millisecond
			f.line.Set(meshtest.Shape{Loss: 1})
			time.Sleep(cut)
			f.line.Set(meshtest.Shape{Delay: s.roundTrip / 2})
			time.Sleep(20 * time.Second)

			n, _ := got.count()
			oldest, lost := slices.Max(got.delays(0, time.Hour)), int(f.program.Status().Lost)
			if limit := 2*time.Second + 2*s.roundTrip; oldest > limit {
				t.Errorf("outage of %v: the oldest command arrived after %v, want at most %v", cut, oldest, limit)
			}
			if sent := int(20*time.Second/s.every) * s.piece; n*s.piece+lost != sent {
				t.Errorf("outage of %v: %d bytes arrived and %d count as lost, want %d in total", cut, n*s.piece, lost, sent)
			}
			if cut > 3*time.Second && lost == 0 {
				t.Errorf("outage of %v: no bytes count as lost, want stale commands to be dropped", cut)
			}
		})
	}
}

// randomBandwidthSpec returns a random link, with a payload of up to half its bandwidth.
func randomBandwidthSpec(random *rand.Rand) bandwidthSpec {
	between := func(least, most float64) float64 { return least * math.Pow(most/least, random.Float64()) }
	s := bandwidthSpec{
		path:      []thinPath{thinDirect, thinRelayed, thinWebSocket}[random.IntN(3)],
		rate:      1000 * int(between(16, 256)),
		queue:     time.Duration(between(100, 2000)) * time.Millisecond,
		roundTrip: time.Duration(between(50, 3000)) * time.Millisecond,
		loss:      []float64{0, 0, 0.01, 0.02, 0.05}[random.IntN(5)],
		toDevice:  random.IntN(3) == 0,
	}
	s.piece = max(pieceHeader, int(between(0.1, 0.5)*float64(s.rate)/8*pieceEvery.Seconds()))
	return s
}

// isInReach reports whether the link can carry the payload without a growing delay. On other links, plain TCP
// falls behind too.
func (s bandwidthSpec) isInReach() bool {
	// A queue that is much shorter than the round trip overflows long before the sender learns of it. The
	// window then needs many round trips to grow again.
	return s.queue >= s.roundTrip/8 && s.lossLeavesRoom()
}

// lossLeavesRoom reports whether QUIC's congestion control allows twice the payload rate. Like TCP, it allows 1.22
// / √loss packets per round trip (Mathis et al., 1997). A full-size packet is sent as two fragments, which doubles
// its loss rate.
func (s bandwidthSpec) lossLeavesRoom() bool {
	const packetBits = 1200 * 8
	roundTrip := s.roundTrip.Seconds() + 2*packetBits/float64(s.rate)
	return 2*s.payload()*roundTrip*math.Sqrt(2*s.loss) <= 1.22*packetBits
}

// isPromised reports whether docs/networks.md guarantees a stable session and delay for this link.
func (s bandwidthSpec) isPromised() bool {
	const packetBits = 1500 * 8
	isLossyWebSocket := s.path == thinWebSocket && s.loss > 0
	return s.rate >= 32000 && float64(s.rate)*s.queue.Seconds() >= packetBits && s.isInReach() && !isLossyWebSocket
}

// TestThinLines streams data over random low-bandwidth links. Within the documented limits, there must be no
// hang-up and no growing delay. On every link, data must arrive once and in order, and any loss must be reported
// as a gap or a hang-up.
func TestThinLines(t *testing.T) {
	for seed := range seeds.Few(t, 4) {
		s := randomBandwidthSpec(rand.New(rand.NewPCG(seed, 0)))
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				const quarter = 30 * time.Second
				f := newBandwidthFixture(t, s, seed)
				f.throttle()
				got := f.stream(4 * quarter)
				time.Sleep(5 * quarter)

				median := func(from time.Duration) time.Duration {
					if delays, half := got.delays(from, from+quarter), int(quarter/pieceEvery/2); len(delays) > half {
						return delays[half]
					}
					return time.Hour // most of the pieces have not arrived
				}
				early, late := median(quarter), median(3*quarter)
				t.Logf("%v: promised %v, %d resumes, delay %v and then %v", s, s.isPromised(), f.program.Status().Resumed, early, late)
				if s.isPromised() {
					if err := got.hungUp(); err != nil {
						t.Errorf("%v: unexpected hang-up: %v", s, err)
					}
					if late == time.Hour || late > early+s.queue+s.roundTrip {
						t.Errorf("%v: the median delay went from %v to %v, want it to stay stable", s, early, late)
					}
				}

				f.line.Set(meshtest.Shape{})
				time.Sleep(quarter)
				n, isWhole := got.count()
				hasGap, isCutShort := f.program.Status().Gaps > 0, n < int(4*quarter/pieceEvery) && got.hungUp() == nil
				if !got.isInOrder() {
					t.Errorf("%v: pieces were duplicated or reordered", s)
				}
				if hasGap && s.isPromised() {
					t.Errorf("%v: a gap was counted, want none on this link", s)
				}
				if !hasGap && (!isWhole || isCutShort) {
					t.Errorf("%v: only %d pieces arrived (contiguous: %v), but no gap was counted", s, n, isWhole)
				}
			})
		})
	}
}
