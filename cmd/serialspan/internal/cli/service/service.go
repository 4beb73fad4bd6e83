// Package service installs the agent as a service of the system, and removes it again. The service
// runs a copy of the program that only administrators can write.
package service

import "io"

// Options say what to install.
type Options struct {
	Program string    // path of this executable
	Config  string    // absolute path of the configuration file; empty: the default one
	Out     io.Writer // gets what was done, for people
}
