// Package agent tests the agent as a service: restarts, stored state, logs, and faults of its host.
package agent
