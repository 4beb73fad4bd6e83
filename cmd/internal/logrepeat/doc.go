// Package logrepeat keeps a lasting fault from filling a daemon's log. Its Handler writes the first line about a
// fault immediately. It counts the repeats, and writes the latest one with their count at growing intervals.
//
// A line reports a fault if it is a warning or an error, if it has the attribute "err", or if its context comes
// from WithFault. It repeats an earlier line if both have the same message and attributes, apart from session IDs,
// byte counts and ephemeral ports. A line with a different cause ("err" or "reason") is written immediately.
//
// Every other line, such as "session started", is always written. It may announce a recovery, so it ends the
// counting for its Subject: the pending counts are written before it, and the next fault is written immediately.
// A retry loop must therefore log its routine steps at debug level, or with "err".
//
// Lines over 2 kB, and those beyond 1,024 different ones, are not merged. A killed process loses its pending counts.
//
// At debug level, all lines are written. Each fault that is being counted has a timer, which Flush stops.
package logrepeat
