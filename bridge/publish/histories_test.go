package publish_test

import (
	"bytes"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/serialspan/serialspan/bridge/capture"
	"github.com/serialspan/serialspan/bridge/internal/bridgetest"
	"github.com/serialspan/serialspan/bridge/profile"
	"github.com/serialspan/serialspan/bridge/publish"
	"github.com/serialspan/serialspan/bridge/session"
)

// disk is an in-memory publish.HistoryFiles. It stores new data only when a file is closed.
type disk struct {
	mu    sync.Mutex
	files map[string]*diskFile
	names []publish.Named
}

type diskFile struct {
	disk    *disk
	source  publish.HistorySource
	batches [][]byte
}

func (d *disk) Open(device string, source publish.HistorySource, each func([]byte)) publish.HistoryFile {
	d.mu.Lock()
	defer d.mu.Unlock()
	f := &diskFile{disk: d, source: source}
	if old := d.files[device]; old != nil {
		f.batches = old.batches
	}
	for _, batch := range f.batches {
		each(batch)
	}
	d.files[device] = f
	return f
}

func (d *disk) Retain(devices map[string]string) {
	d.mu.Lock()
	defer d.mu.Unlock()
	kept := map[string]*diskFile{}
	for device, name := range devices {
		if f := d.files[device]; f != nil {
			kept[name] = f
		}
	}
	d.files = kept
}

func (f *diskFile) Changed() {}

func (f *diskFile) Close() {
	f.disk.mu.Lock()
	defer f.disk.mu.Unlock()
	if f.batches = slices.AppendSeq(f.batches, f.source.New()); int64(len(bytes.Join(f.batches, nil))) > f.source.MaxSize {
		f.batches = slices.Collect(f.source.All())
	}
}

func (d *disk) config(rules ...profile.Rule) publish.Config {
	d.mu.Lock()
	defer d.mu.Unlock()
	return publish.Config{Policy: profile.Policy{Rules: rules}, Histories: d, Names: d.names, OnNames: func(all []publish.Named) {
		d.mu.Lock()
		defer d.mu.Unlock()
		d.names = all
	}}
}

// content returns the bytes of all files.
func (d *disk) content() (all []byte) {
	d.mu.Lock()
	defer d.mu.Unlock()
	for _, f := range d.files {
		all = append(all, bytes.Join(f.batches, nil)...)
	}
	return all
}

// historyFixture is an owner that publishes the device "lock" with keep_history.
type historyFixture struct {
	*bridgetest.Fixture
	disk *disk
	rule profile.Rule
}

func withKeptHistory(t *testing.T, test func(t *testing.T, w historyFixture)) {
	synctest.Test(t, func(t *testing.T) {
		w := historyFixture{disk: &disk{files: map[string]*diskFile{}}, rule: profile.Rule{Match: profile.Match{VID: "0658"}, Name: "lock", History: 8192, KeepHistory: true}}
		w.Fixture = bridgetest.NewFixture(t, w.disk.config(w.rule), bridgetest.Zwave, bridgetest.USB("/dev/ttyACM7", "1cf1", "0030", "DE1", "1-7"))
		defer w.Close()
		time.Sleep(time.Minute)
		test(t, w)
	})
}

func (w historyFixture) says(text string) {
	_, _ = w.Port(bridgetest.Zwave.Path).FromDevice.Write([]byte(text))
	synctest.Wait()
}

// restart restarts the owner, and lets a minute pass.
func (w historyFixture) restart(rules ...profile.Rule) {
	w.RestartOwner(w.disk.config(rules...))
	time.Sleep(time.Minute)
}

// history returns the bytes, gaps and restarts of the lock's history, with their ages.
func (w historyFixture) history(since time.Duration) string {
	monitor := w.DialOwner(session.Open{Device: "lock", ReadOnly: true, Kind: capture.SessionKind, SinceMillis: uint64(since.Milliseconds())})
	defer monitor.Close()
	synctest.Wait()

	var all []string
	for records := []byte(monitor.Got()); len(records) > 0; {
		e, n, err := capture.Decode(records)
		if n == 0 || err != nil {
			w.T.Fatalf("decode the records % x: %v", records, err)
		}
		records = records[n:]
		text := map[capture.Kind]string{capture.FromDevice: "<", capture.ToDevice: ">", capture.Gap: "gap"}[e.Kind] + string(e.Data)
		if e.Text == capture.RestartNote {
			text = "restart"
		}
		if text != "" {
			all = append(all, fmt.Sprintf("%.0fm %s", (since-e.At).Minutes(), text))
		}
	}
	return strings.Join(all, ", ")
}

func (w historyFixture) wantHistory(since time.Duration, want string) {
	w.T.Helper()
	if have := w.history(since); have != want {
		w.T.Errorf("the history of %v is %q, want %q", since, have, want)
	}
}

// Data from the device survives restarts with its timestamps. Data sent to the device is not stored.
func TestHistorySurvivesRestarts(t *testing.T) {
	withKeptHistory(t, func(t *testing.T, w historyFixture) {
		program := w.DialOwner(session.Open{Device: "lock"})
		program.Write([]byte("password"))
		synctest.Wait()
		w.says("one")
		program.Close()
		time.Sleep(10 * time.Minute)
		w.wantHistory(time.Hour, "10m >password, 10m <one")
		w.restart(w.rule)
		w.says("two")
		time.Sleep(5 * time.Minute)
		w.restart(w.rule)
		w.says("three")
		w.wantHistory(session.MaxSince, "17m <one, 7m gap, 7m restart, 6m <two, 1m gap, 1m restart, 0m <three")
		w.wantHistory(390*time.Second, "6m <two, 1m gap, 1m restart, 0m <three")
		w.wantHistory(time.Second, "0m <three")
	})
}

// TestHistoryKeptByCommand: publish --keep-history needs no rule, and unpublish deletes the file.
func TestHistoryKeptByCommand(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := historyFixture{disk: &disk{files: map[string]*diskFile{}}}
		config := func(choice profile.Choice) publish.Config {
			c := w.disk.config()
			choice.Match = profile.Match{VID: "0658"}
			c.Policy.Choices = []profile.Choice{choice}
			return c
		}
		chosen := profile.Choice{Name: "lock", Options: profile.Options{History: 8192, KeepHistory: true}}
		w.Fixture = bridgetest.NewFixture(t, config(chosen), bridgetest.Zwave)
		defer w.Close()
		time.Sleep(time.Minute)

		w.says("last words")
		w.RestartOwner(config(chosen))
		time.Sleep(time.Minute)
		w.wantHistory(time.Hour, "1m <last words, 1m gap, 1m restart")

		w.RestartOwner(config(profile.Choice{Unpublished: true}))
		time.Sleep(time.Minute)
		if left := w.disk.content(); len(left) > 0 {
			t.Errorf("the disk still has %q", left)
		}
	})
}

// A stored history stays readable after a restart, even if the stick is unplugged.
func TestHistoryOfAnUnpluggedStick(t *testing.T) {
	withKeptHistory(t, func(t *testing.T, w historyFixture) {
		w.says("last words")
		w.Unplug()
		w.restart(w.rule)
		w.wantHistory(time.Hour, "1m <last words, 1m gap, 1m restart")
	})
}

func TestStoredHistoryIsBounded(t *testing.T) {
	withKeptHistory(t, func(t *testing.T, w historyFixture) {
		for i := range 30 {
			w.says(fmt.Sprintf("%01000d", i))
			w.restart(w.rule)
			size, have := len(w.disk.content()), w.history(time.Hour)
			if size > w.rule.History || !strings.Contains(have, fmt.Sprintf("%01000d", i)) || strings.Count(have, "<") < min(i+1, 3) {
				t.Fatalf("after %d kB: the file has %d bytes and %d writes, want at most %d bytes and at least the latest %d writes", i+1, size, strings.Count(have, "<"), w.rule.History, min(i+1, 3))
			}
		}
	})
}

// A stored history is deleted when keep_history or its rule is removed, or when the rule matches a different
// stick.
func TestStoredHistoryIsDeleted(t *testing.T) {
	for name, change := range map[string]func(*profile.Rule){
		"without the key":  func(r *profile.Rule) { r.KeepHistory = false },
		"without its rule": func(r *profile.Rule) { *r = profile.Rule{Match: profile.Match{VID: "ffff"}} },
		"another stick":    func(r *profile.Rule) { r.Match.VID = "1cf1" },
	} {
		for _, whileStopped := range []bool{false, true} {
			withKeptHistory(t, func(t *testing.T, w historyFixture) {
				w.says("network key")
				w.restart(w.rule)

				if change(&w.rule); !whileStopped {
					w.Update(profile.Policy{Rules: []profile.Rule{w.rule}})
					time.Sleep(time.Minute)
				} else {
					w.restart(w.rule)
				}

				if left := w.disk.content(); len(left) > 0 {
					t.Errorf("%s, changed while stopped: %v; the disk has %q, want nothing", name, whileStopped, left)
				}
			})
		}
	}
}

// A stored history survives a rename, a typo in the rule's match, and the loss of the saved names.
func TestStoredHistoryStays(t *testing.T) {
	for name, scenario := range map[string]func(w historyFixture, apply func(profile.Rule)){
		"another name": func(w historyFixture, apply func(profile.Rule)) {
			w.rule.Name = "door"
			apply(w.rule)
		},
		"a typo in the match": func(w historyFixture, apply func(profile.Rule)) {
			w.rule.Match.VID = "0685"
			apply(w.rule)
			apply(w.rule)
		},
		"lost names, and no stick at the start": func(w historyFixture, _ func(profile.Rule)) {
			w.Unplug()
			config := w.disk.config(w.rule)
			config.Names = nil
			w.RestartOwner(config)
			time.Sleep(time.Minute)
			w.Plug(bridgetest.Zwave)
		},
	} {
		for _, whileStopped := range []bool{false, true} {
			withKeptHistory(t, func(t *testing.T, w historyFixture) {
				apply := func(rule profile.Rule) {
					if whileStopped {
						w.restart(rule)
						return
					}
					w.Update(profile.Policy{Rules: []profile.Rule{rule}})
					time.Sleep(time.Minute)
				}

				w.says("last words")
				w.restart(w.rule)
				scenario(w, apply)
				apply(w.rule)

				if have := w.history(time.Hour); !strings.Contains(have, "<last words") {
					t.Errorf("after %s, changed while stopped: %v; history = %q, want the earlier data", name, whileStopped, have)
				}
			})
		}
	}
}

// A stick without a serial number keeps its history when it is moved to a different USB port, although it counts
// as a new stick there. People often try that when troubleshooting.
func TestStoredHistoryInAnotherPort(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		before, after := bridgetest.USB(bridgetest.Zwave.Path, "1a86", "7523", "", "1-2"), bridgetest.USB(bridgetest.Zwave.Path, "1a86", "7523", "", "1-3")
		w := historyFixture{disk: &disk{files: map[string]*diskFile{}}, rule: profile.Rule{Match: profile.Match{VID: "1a86"}, Name: "lock", History: 8192, KeepHistory: true}}
		w.Fixture = bridgetest.NewFixture(t, w.disk.config(w.rule), before)
		defer w.Close()
		time.Sleep(time.Minute)
		w.says("last words")
		w.Unplug()
		w.restart(w.rule)
		w.Plug(after)
		time.Sleep(time.Minute)
		w.wantHistory(time.Hour, "2m <last words, 1m gap, 1m restart")
	})
}

// When keep_history is turned on, the existing in-memory history is stored too.
func TestKeepHistoryIsAdded(t *testing.T) {
	withKeptHistory(t, func(t *testing.T, w historyFixture) {
		without := w.rule
		without.KeepHistory = false
		w.restart(without)
		w.says("one")
		for _, w.rule.History = range []int{8192, 16384} {
			w.Update(profile.Policy{Rules: []profile.Rule{w.rule}})
			time.Sleep(time.Minute)
		}
		w.says("two")
		w.restart(w.rule)
		w.wantHistory(time.Hour, "3m <one, 1m <two, 1m gap, 1m restart")
	})
}

// The history follows a rename, both in memory and on disk, without duplicating data.
func TestRenameKeepsHistory(t *testing.T) {
	for _, isKept := range []bool{false, true} {
		withKeptHistory(t, func(t *testing.T, w historyFixture) {
			w.rule.KeepHistory = isKept
			w.Update(profile.Policy{Rules: []profile.Rule{w.rule}})

			for _, name := range []string{"door", "lock"} {
				w.says("before-" + name)
				port, err := w.Publisher.Publish(t.Context(), bridgetest.Zwave.Path, profile.Choice{Name: name})
				if err != nil || port.Changes.OldName == "" || port.Changes.HistoryDeleted {
					t.Fatalf("Publish = %+v, %v, want a rename that keeps the history", port.Changes, err)
				}
				time.Sleep(time.Minute)
			}
			if w.says("after"); isKept {
				w.restart(w.rule)
			}

			have := w.history(time.Hour)
			for _, text := range []string{"before-door", "before-lock", "after"} {
				if strings.Count(have, text) != 1 {
					t.Errorf("keep_history %v: want %q once in %s", isKept, text, have)
				}
			}
		})
	}
}
