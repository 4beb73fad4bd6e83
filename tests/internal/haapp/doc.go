// Package haapp reads the Home Assistant app's configuration, and runs the agent as the Supervisor would.
package haapp
