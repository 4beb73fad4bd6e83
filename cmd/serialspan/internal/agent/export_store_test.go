package agent

import "github.com/serialspan/serialspan/mesh"

// Store returns the open state directory.
func (a *Agent) Store() *mesh.Store { return a.store }
