package agent

import (
	"context"
	"crypto/sha256"
	"log/slog"
	"reflect"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/serialspan/serialspan/bridge/pathwatch"
	"github.com/serialspan/serialspan/bridge/profile"
	"github.com/serialspan/serialspan/configs"
)

const (
	// settle is how long a changed file must be left alone before it is read:
	// editors write in several steps.
	settle = 100 * time.Millisecond
	// retryPause is the time between two attempts to write to a full disk, or to make an
	// attachment whose path or port is taken.
	retryPause = 10 * time.Second
	// lookPause is how often the file is read if it cannot be watched.
	lookPause = 3 * time.Second
)

// liveKeys take effect without a restart.
var liveKeys = []string{"node.labels", "cluster.nodes", "cluster.admins", "cluster.join", "devices.publish", "devices.profiles_dir", "devices.rules", "attachments",
	"esphome.devices", "esphome.listen", "esphome.key", "esphome.assist", "esphome.mdns"}

// settings are the configuration in use, and the problems of its file.
type settings struct {
	mu       sync.Mutex
	config   configs.Config    // in use
	policy   profile.Policy    // from config and devices.profiles_dir
	wrong    error             // why the present file is not in use; nil: it is
	restart  []string          // changed keys that need a restart
	profiles [sha256.Size]byte // profilesSum at the last look
}

// current returns the configuration in use.
func (s *settings) current() configs.Config {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.config
}

// problems returns the problems of the present file.
func (s *settings) problems() []string {
	s.mu.Lock()
	defer s.mu.Unlock()
	var all []string
	if s.wrong != nil {
		for line := range strings.SplitSeq(s.wrong.Error(), "\n") {
			all = append(all, line+" (the last valid configuration stays in use)")
		}
	}
	for _, key := range s.restart {
		all = append(all, s.config.Place(key)+": changed; restart the agent to apply it")
	}
	return all
}

// maintain applies changes of the configuration file, of members and of devices, and repeats
// what failed, until ctx is done. It owns the goroutine that watches the file.
func (a *Agent) maintain(ctx context.Context) {
	changed := make(chan struct{}, 1)
	watched := a.options.Reload != nil && a.options.Config.File != ""
	if watched {
		var waiter sync.WaitGroup
		defer waiter.Wait()
		waiter.Go(func() { a.watchFile(ctx, changed) })
	}
	quiet := time.NewTimer(settle) // the file may have changed since it was read
	defer quiet.Stop()
	retry := time.NewTicker(retryPause)
	defer retry.Stop()
	members, stopMembers := a.mesh.Watch()
	defer stopMembers()
	devices, stopDevices := a.registry.Watch()
	defer stopDevices()
	look, resume := devices, (<-chan time.Time)(nil)
	for {
		select {
		case <-ctx.Done():
			return
		case <-members:
			a.changes.tell()
		case <-look:
			began := time.Now()
			a.seeOthers()
			a.lookForMissing()
			a.offerDevices()
			a.changes.tell()
			// Pause, so that a member that changes thousands of devices costs a tenth of a core
			// at most.
			look, resume = nil, time.After(9*time.Since(began))
		case <-resume:
			look, resume = devices, nil
		case <-changed:
			quiet.Reset(settle)
		case <-a.options.Hangups:
			quiet.Reset(0)
		case <-quiet.C:
			if watched {
				a.reload()
				a.offerDevices()
				a.changes.tell()
			}
		case <-retry.C:
			a.retry()
			if watched {
				a.followProfiles()
			}
		}
	}
}

// retry repeats what failed before.
func (a *Agent) retry() {
	for _, f := range a.stateFiles() {
		f.Retry()
	}
	a.secretFile.Retry()
	a.wanted.retry()
}

// watchFile signals when the configuration file may have changed, until ctx is done. If the
// file cannot be watched, it signals every lookPause.
func (a *Agent) watchFile(ctx context.Context, changed chan<- struct{}) {
	tell := func() {
		select {
		case changed <- struct{}{}:
		default:
		}
	}
	file, logged := a.options.Config.File, ""
	for {
		err := pathwatch.Watch(ctx, pathwatch.Contents, tell, file)
		if err == nil {
			return
		}
		if err.Error() != logged {
			logged = err.Error()
			a.log.Warn("configuration file cannot be watched, it is read regularly", "path", file, "err", err)
		}
		tell()
		select {
		case <-time.After(lookPause):
		case <-ctx.Done():
			return
		}
	}
}

// reload reads the configuration again and applies the changes that need no restart.
func (a *Agent) reload() {
	config, err := a.options.Reload()
	s := &a.settings
	s.mu.Lock()
	defer s.mu.Unlock()
	if err != nil {
		if s.wrong == nil || s.wrong.Error() != err.Error() {
			a.log.Error("configuration is wrong, the last valid one stays in use", "err", err)
		}
		s.wrong = err
		return
	}
	policy, err := bridgePolicy(config)
	if err == nil {
		err = a.admission.set(config.Cluster)
	}
	if err != nil {
		s.wrong = err
		a.log.Error("configuration is wrong, the last valid one stays in use", "err", err)
		return
	}
	a.mesh.AdminsChanged()
	wasWrong := s.wrong != nil
	s.wrong = nil
	changes := s.config.Differences(config)
	s.config = config
	a.wanted.setFile(&config) // even without changes: the line numbers may be others
	if !reflect.DeepEqual(s.policy, policy) {
		if s.policy = policy; len(changes) == 0 {
			a.log.Info("profiles changed", "path", config.Devices.ProfilesDir)
		}
		a.publisher.Update(policy)
	}
	if len(changes) == 0 {
		if wasWrong {
			a.log.Info("configuration is right again", "path", config.File)
		}
		return
	}
	if a.options.Level != nil && slices.Contains(changes, "log.level") {
		var level slog.Level
		if err := level.UnmarshalText([]byte(config.Log.Level)); err == nil {
			a.options.Level.Set(level)
		}
	}
	if slices.Contains(changes, "cluster.join") {
		a.mesh.SetJoin(config.Cluster.Join)
	}
	s.restart = nil
	for _, key := range a.options.Config.Differences(config) {
		live := slices.Contains(liveKeys, key) || key == "log.level" && a.options.Level != nil ||
			key == "cluster.admission" && config.Cluster.Admission == "secret" ||
			key == "cluster.allow" && containsAll(config.Cluster.Allow, a.options.Config.Cluster.Allow)
		if !live {
			s.restart = append(s.restart, key)
		}
	}
	a.log.Info("configuration changed", "path", config.File)
	if len(s.restart) > 0 {
		a.log.Warn("configuration changed, restart the agent to apply "+strings.Join(s.restart, ", "), "path", config.File)
	}
}

// containsAll reports whether list has all words. An allow list that only grew needs no
// restart.
func containsAll(list, words []string) bool {
	return !slices.ContainsFunc(words, func(word string) bool { return !slices.Contains(list, word) })
}
