package settings

// AwaitLastValid waits until the last valid configuration is on the disk.
func (s *Settings) AwaitLastValid() { s.lastValid.flush() }
