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
	// reportEvery is how often an open page asks a metered owner. A report costs up to 20 kB, with the
	// handshakes of its connection.
	reportEvery = time.Hour
	// reportBurst is how many reports an owner is asked for in a row, as when a person reloads a page.
	reportBurst = 10
	// retryPause is the time after an owner gave no report. The first question may only have woken its line.
	retryPause = 20 * time.Second
	// ageStep is the precision of a report's age. A page gets the report again whenever its age changes.
	ageStep = 10 * time.Second
)

// Reports has the last report on each device of a metered owner. It is safe for concurrent use.
type Reports struct {
	allowance Allowance

	// lock guards last. It holds a token while an owner is asked, so that two pages make one question.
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
	failedAt           time.Time      // when the owner last gave no report
	state              registry.State // of the device when it was asked
}

// NewReports returns Reports that has none.
func NewReports() *Reports {
	return &Reports{allowance: Allowance{Burst: reportBurst, Every: reportEvery}, lock: make(chan struct{}, 1), last: map[deviceKey]cachedReport{}}
}

// Ask gets a report from a device's owner.
type Ask func(context.Context) (client.DeviceReport, error)

// Open returns the report for a page that a person has just opened. It is new, unless the owner has
// been asked too often.
func (r *Reports) Open(ctx context.Context, device registry.Status, ask Ask) (client.DeviceReport, error) {
	return r.get(ctx, device, ask, time.Second)
}

// Follow returns the report for a page that stays open. It is the last one, unless that is old or
// the device's state has changed. The last report also stays while the owner gives no new one.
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
