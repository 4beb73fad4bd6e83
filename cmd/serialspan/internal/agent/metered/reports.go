package metered

import (
	"context"
	"maps"
	"time"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/mesh/identity"
	"github.com/serialspan/serialspan/registry"
)

const (
	// reportEvery is how often an open page requests a report from a metered owner. A report costs up to
	// 20 kB, including the handshakes of its connection.
	reportEvery = time.Hour
	// reportBurst is how many reports may be requested from an owner in quick succession, as when a user
	// reloads a page.
	reportBurst = 10
	// retryPause is the delay after an owner failed to report. A retry is worthwhile, because the first
	// request may only have woken the owner's link.
	retryPause = 20 * time.Second
	// ageStep is the precision of a report's age. A page gets the report again whenever its age changes.
	ageStep = 10 * time.Second
)

// Reports caches the last report on each device of a metered owner. It is safe for concurrent use.
type Reports struct {
	allowance Allowance

	// lock is a mutex that guards last. It stays locked during a request to an owner, so that two pages
	// cause only one request.
	lock chan struct{}
	last map[deviceKey]cachedReport
}

type deviceKey struct {
	owner identity.NodeID
	name  string
}

type cachedReport struct {
	client.DeviceReport
	fetchedAt, shownAt time.Time
	failedAt           time.Time      // when the owner last failed to report
	state              registry.State // state of the device when the report was fetched
}

// NewReports returns an empty cache.
func NewReports() *Reports {
	return &Reports{allowance: Allowance{Burst: reportBurst, Every: reportEvery}, lock: make(chan struct{}, 1), last: map[deviceKey]cachedReport{}}
}

// Ask gets a report from a device's owner.
type Ask func(context.Context) (client.DeviceReport, error)

// Open returns the report for a page that a user has just opened. It fetches a new report, unless the
// owner has been asked too often.
func (r *Reports) Open(ctx context.Context, device registry.Status, ask Ask) (client.DeviceReport, error) {
	return r.get(ctx, device, ask, time.Second)
}

// Follow returns the report for a page that stays open. It uses the cached report, unless that is old or
// the device's state has changed. It also returns the cached report while the owner fails to send a new
// one.
func (r *Reports) Follow(ctx context.Context, device registry.Status, ask Ask) (client.DeviceReport, error) {
	return r.get(ctx, device, ask, reportEvery)
}

func (r *Reports) get(ctx context.Context, device registry.Status, ask Ask, maxAge time.Duration) (client.DeviceReport, error) {
	r.lock <- struct{}{}
	defer func() { <-r.lock }()

	maps.DeleteFunc(r.last, func(_ deviceKey, k cachedReport) bool { return time.Since(k.shownAt) > reportEvery })
	key := deviceKey{device.Owner, device.Device.Name}
	cached, isCached := r.last[key]

	isOutdated := time.Since(cached.fetchedAt) >= maxAge || cached.state != device.Device.State || cached.Traffic == nil
	mayRespond := device.OwnerAlive && time.Since(cached.failedAt) >= min(maxAge, retryPause)
	wantsRefresh := isOutdated && mayRespond
	if !isCached || (wantsRefresh && r.allowance.Take(device.Owner)) {
		report, err := ask(ctx)
		if err != nil || ctx.Err() == context.Canceled {
			return report, err
		}
		if report.Traffic != nil || cached.Traffic == nil {
			cached = cachedReport{DeviceReport: report, fetchedAt: time.Now(), state: device.Device.State}
		}
		if report.Traffic == nil {
			cached.failedAt = time.Now()
		}
	}

	cached.shownAt = time.Now()
	r.last[key] = cached
	cached.Age = new(client.Seconds(time.Since(cached.fetchedAt).Truncate(ageStep)))
	return cached.DeviceReport, nil
}
