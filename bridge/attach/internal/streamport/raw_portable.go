//go:build !linux || portable

package streamport

// TryWrite writes nothing, because package net has no non-blocking write. All bytes go through Write instead.
func (s *rawSink) TryWrite([]byte) (int, error) { return 0, nil }
