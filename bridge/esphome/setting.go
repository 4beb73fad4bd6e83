package esphome

// setting is a setting of the port that clients change. A change counts only when the device has
// carried it out.
type setting[T comparable] struct {
	value    T    // in force, or for the next open
	asked    []T  // changes that wait for Server.Answer, the oldest first
	doubtful bool // the last change has failed, so the port may have another value
}

func (s *setting[T]) ask(value T) { s.asked = append(s.asked, value) }

// answer ends the oldest change.
func (s *setting[T]) answer(status Status) {
	if len(s.asked) == 0 {
		return
	}
	if s.doubtful = status != StatusDone; !s.doubtful {
		s.value = s.asked[0]
	}
	s.asked = s.asked[1:]
}

// is reports whether the port certainly has this value, and keeps it.
func (s *setting[T]) is(value T) bool { return len(s.asked) == 0 && !s.doubtful && s.value == value }

// latest returns the value that the port has if all changes succeed.
func (s *setting[T]) latest() T {
	if len(s.asked) > 0 {
		return s.asked[len(s.asked)-1]
	}
	return s.value
}
