package paths

// Gauges returns the number of members whose congestion is tracked.
func (q *Quality) Gauges() int {
	q.gaugesMu.Lock()
	defer q.gaugesMu.Unlock()
	return len(q.gauges)
}
