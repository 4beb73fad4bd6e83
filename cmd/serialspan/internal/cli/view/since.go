package view

import (
	"errors"
	"fmt"
	"strconv"
	"strings"
	"time"
)

// SinceUsage is the help text of the flag --since.
const SinceUsage = "start at `WHEN`: a duration such as 10m or 2d, or a time such as 03:00, yesterday or \"2026-01-31 03:00\" (default: show everything)"

// maxSinceDays keeps a number of days within the range of time.Duration.
const maxSinceDays = 36500

var errSinceForm = errors.New(`use a duration such as 10m or 2d, or a time such as 03:00, yesterday or "2026-01-31 03:00"`)

// SinceFlag is the value of the --since flag: the age of the oldest entry to show, or 0 to show everything.
// The user gives a duration, or a time on this host's clock. Both are stored as a duration, so the clocks of
// other hosts do not matter. SinceFlag implements pflag.Value.
type SinceFlag time.Duration

// Set parses the text, as ParseSince does.
func (f *SinceFlag) Set(text string) error {
	ago, err := ParseSince(text, time.Now())
	*f = SinceFlag(ago)
	return err
}

// String returns the duration, or "0".
func (f *SinceFlag) String() string {
	if *f == 0 {
		return "0"
	}
	return time.Duration(*f).String()
}

// Type returns "duration".
func (f *SinceFlag) Type() string { return "duration" }

// ParseSince parses a duration or a time, and returns how long before now that is. A time without a date
// means its latest occurrence. So does a date without a year, which is the form that the commands print.
// Times are in the zone of now, unless they name one (RFC 3339). A time in the future is an error.
func ParseSince(text string, now time.Time) (time.Duration, error) {
	text = strings.Join(strings.Fields(text), " ")
	if ago, ok := parseDuration(text); ok {
		return ago, nil
	}
	at, ok := parseTime(text, now)
	switch {
	case !ok:
		return 0, errSinceForm
	case at.After(now):
		return 0, fmt.Errorf("that is %v in the future; check this host's clock", at.Sub(now).Round(time.Second))
	}
	return max(now.Sub(at), time.Nanosecond), nil // 0 would mean everything
}

// parseDuration is like time.ParseDuration, but also accepts a leading number of days: "2d", "1d12h".
func parseDuration(text string) (time.Duration, bool) {
	number, rest, hasDays := strings.Cut(text, "d")
	if !hasDays {
		d, err := time.ParseDuration(text)
		return d, err == nil
	}
	days, err := strconv.ParseUint(number, 10, 16)
	if err != nil || days > maxSinceDays {
		return 0, false
	}
	var more time.Duration
	if rest != "" {
		more, err = time.ParseDuration(rest)
	}
	return time.Duration(days)*24*time.Hour + more, err == nil && more >= 0 && more <= maxSinceDays*24*time.Hour
}

// parseTime parses a time, a date, or both.
func parseTime(text string, now time.Time) (time.Time, bool) {
	zone := now.Location()
	parse := func(text string, layouts ...string) (time.Time, bool) {
		for _, layout := range layouts {
			if t, err := time.ParseInLocation(layout, text, zone); err == nil {
				return t, true
			}
		}
		return time.Time{}, false
	}
	on := func(day, clock time.Time) time.Time {
		y, m, d := day.Date()
		hour, minute, second := clock.Clock()
		return time.Date(y, m, d, hour, minute, second, 0, zone)
	}

	if t, ok := parse(text, time.RFC3339, time.DateTime, time.DateOnly, "2006-01-02 15:04", "2006-01-02T15:04:05", "2006-01-02T15:04"); ok {
		return t, true
	}

	if t, ok := parse(text, "Jan 2 15:04:05", "Jan 2 15:04", "Jan 2"); ok {
		year, _, _ := now.Date()
		if t.AddDate(year, 0, 0).After(now) {
			year--
		}
		return on(t.AddDate(year, 0, 0), t), true
	}

	word, clock, hasClock := strings.Cut(text, " ")
	if back, ok := map[string]int{"today": 0, "yesterday": -1}[word]; ok {
		t, ok := parse(clock, time.TimeOnly, "15:04")
		return on(now.AddDate(0, 0, back), t), ok || !hasClock
	}

	t, ok := parse(text, time.TimeOnly, "15:04")
	if on(now, t).After(now) {
		return on(now.AddDate(0, 0, -1), t), ok
	}
	return on(now, t), ok
}
