package bench

import (
	"math"
	"slices"
	"testing"
)

// quantile returns the q-th quantile of values by the nearest-rank method. values must not be empty, and need not
// be sorted.
func quantile(values []float64, q float64) float64 {
	sorted := slices.Sorted(slices.Values(values))
	return sorted[max(0, int(math.Ceil(q*float64(len(sorted))))-1)]
}

// median returns the middle value, or the mean of the two middle values if the count is even.
func median(values []float64) float64 {
	sorted := slices.Sorted(slices.Values(values))
	n := len(sorted)
	return (sorted[(n-1)/2] + sorted[n/2]) / 2
}

// mean returns the arithmetic mean. values must not be empty.
func mean(values []float64) (sum float64) {
	for _, v := range values {
		sum += v
	}
	return sum / float64(len(values))
}

// ratios returns a[i]/b[i] for each i, or nil if the lengths differ.
func ratios(a, b []float64) []float64 {
	if len(a) != len(b) {
		return nil
	}
	quotients := make([]float64, len(a))
	for i := range a {
		quotients[i] = a[i] / b[i]
	}
	return quotients
}

// signedRank returns the two-sided p-value of the Wilcoxon signed-rank test on the logarithms of the ratios. The
// null hypothesis is that they are symmetric around 0. The result is exact: it counts all 2^n sign assignments,
// and gives ties their mean rank.
//
// The rounds are paired, so changes in background load cancel out. The smallest possible p-value is 0.063 with 5
// rounds, 0.008 with 8, and 0.002 with 10.
func signedRank(ratios []float64) float64 {
	var logs []float64
	for _, r := range ratios {
		if l := math.Log(r); l != 0 {
			logs = append(logs, l)
		}
	}
	n := len(logs)
	if n == 0 {
		return 1
	}

	slices.SortFunc(logs, func(a, b float64) int {
		switch {
		case math.Abs(a) < math.Abs(b):
			return -1
		case math.Abs(a) > math.Abs(b):
			return 1
		}
		return 0
	})

	// Double the ranks, so that the mean rank of tied values is an integer.
	ranks, total, above := make([]int, n), 0, 0
	for i := 0; i < n; {
		j := i
		for j < n && math.Abs(logs[j]) == math.Abs(logs[i]) {
			j++
		}
		for k := i; k < j; k++ {
			ranks[k] = i + j + 1
			total += ranks[k]
			if logs[k] > 0 {
				above += ranks[k]
			}
		}
		i = j
	}

	// ways[w] is the number of sign assignments in which the positive ranks sum to w.
	ways := make([]float64, total+1)
	ways[0] = 1
	for _, r := range ranks {
		for w := total; w >= r; w-- {
			ways[w] += ways[w-r]
		}
	}

	extreme := 0.0
	for w := 0; w <= min(above, total-above); w++ {
		extreme += ways[w]
	}
	return min(1, 2*extreme/math.Pow(2, float64(n)))
}

func TestQuantile(t *testing.T) {
	var hundred []float64
	for i := range 100 {
		hundred = append(hundred, float64(100-i))
	}
	for q, want := range map[float64]float64{0: 1, 0.5: 50, 0.9: 90, 0.99: 99, 1: 100} {
		if got := quantile(hundred, q); got != want {
			t.Errorf("quantile %v is %v, want %v", q, got, want)
		}
	}

	for _, c := range []struct {
		values []float64
		want   float64
	}{{[]float64{3}, 3}, {[]float64{4, 1}, 2.5}, {[]float64{9, 1, 2}, 2}} {
		if got := median(c.values); got != c.want {
			t.Errorf("median of %v is %v, want %v", c.values, got, c.want)
		}
	}
}

// The expected p-values come from the exact distribution. Each is the fraction of the 2^n sign assignments whose
// rank sum is at least as extreme as the observed one.
func TestSignedRank(t *testing.T) {
	for _, c := range []struct {
		name   string
		ratios []float64
		want   float64
	}{
		{"nothing", nil, 1},
		{"no difference", []float64{1, 1, 1}, 1},
		{"all slower", []float64{1.1, 1.2, 1.3, 1.4, 1.5}, 2.0 / 32},
		{"all faster", []float64{0.9, 0.8, 0.7, 0.6, 0.5}, 2.0 / 32},
		{"the smallest against", []float64{0.99, 1.2, 1.3, 1.4, 1.5}, 2 * 2.0 / 32}, // rank sums 0 and 1 are at least as extreme
		{"balanced", []float64{2, 0.5}, 1},
		{"eight", []float64{2, 3, 4, 5, 6, 7, 8, 9}, 2.0 / 256},
		{"tied", []float64{2, 2, 2, 2}, 2.0 / 16},
	} {
		if got := signedRank(c.ratios); math.Abs(got-c.want) > 1e-12 {
			t.Errorf("%s: p is %v, want %v", c.name, got, c.want)
		}
	}
}
