package servicemanager

// KeeperError reports that the agent is not connected to the keeper that its environment names.
type KeeperError struct {
	// Err is the cause.
	Err error
}

// Error returns the text of the cause.
func (e *KeeperError) Error() string { return e.Err.Error() }

// Unwrap returns the cause.
func (e *KeeperError) Unwrap() error { return e.Err }
