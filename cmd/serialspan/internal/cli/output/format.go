package output

import (
	"cmp"
	"fmt"
	"strings"
	"time"
	"unicode/utf8"
)

// Cut shortens s to width characters. If it removes any, the result ends with "…".
func Cut(s string, width int) string {
	if utf8.RuneCountInString(s) <= width {
		return s
	}
	return string([]rune(s)[:width-1]) + "…"
}

// Dash returns s, or "-" if s is empty.
func Dash(s string) string {
	return cmp.Or(s, "-")
}

// Since formats a duration, as in 4s, 12m, 3h05m or 2d07h.
func Since(d time.Duration) string {
	switch {
	case d < time.Minute:
		return fmt.Sprintf("%ds", int(d.Seconds()))
	case d < time.Hour:
		return fmt.Sprintf("%dm", int(d.Minutes()))
	case d < 24*time.Hour:
		return fmt.Sprintf("%dh%02dm", int(d.Hours()), int(d.Minutes())%60)
	}
	return fmt.Sprintf("%dd%02dh", int(d.Hours())/24, int(d.Hours())%24)
}

// Size formats a number of bytes, as in 512 B, 1.5 kB or 20 MB.
func Size(n uint64) string {
	if n < 1000 {
		return fmt.Sprintf("%d B", n)
	}
	value, units := float64(n), "kMGTPE"
	i := -1
	for value >= 999.5 && i < len(units)-1 {
		value /= 1000
		i++
	}
	if value < 10 {
		return fmt.Sprintf("%.1f %cB", value, units[i])
	}
	return fmt.Sprintf("%.0f %cB", value, units[i])
}

// SignedSkew formats how far a wall clock is ahead (+) or behind (-), as in "+0.2s", "-3h" or "-10y".
func SignedSkew(skew time.Duration) string {
	sign := "+"
	if skew < 0 {
		sign = "-"
	}

	const day, year = 24 * time.Hour, 8766 * time.Hour
	switch d := skew.Abs(); {
	case d < 50*time.Millisecond:
		return "0.0s"
	case d < 10*time.Second:
		return fmt.Sprintf("%s%.1fs", sign, d.Seconds())
	case d < 2*time.Minute:
		return fmt.Sprintf("%s%.0fs", sign, d.Seconds())
	case d < 2*time.Hour:
		return fmt.Sprintf("%s%.0fm", sign, d.Minutes())
	case d < 2*day:
		return fmt.Sprintf("%s%.0fh", sign, d.Hours())
	case d < year:
		return fmt.Sprintf("%s%dd", sign, d/day)
	default:
		return fmt.Sprintf("%s%dy", sign, (d+year/2)/year)
	}
}

// Few lists the first five names and the number of the others.
func Few(names []string) string {
	const most = 5
	if len(names) <= most {
		return strings.Join(names, ", ")
	}
	return fmt.Sprintf("%s and %d more", strings.Join(names[:most], ", "), len(names)-most)
}
