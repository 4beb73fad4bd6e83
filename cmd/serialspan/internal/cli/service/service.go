// Package service installs and removes the agent as a system service. The service runs a copy of the program
// that only administrators can modify.
package service

import "io"

// Options say what to install.
type Options struct {
	Program string    // path of this executable
	Config  string    // absolute path of the configuration file, or empty for the default
	Out     io.Writer // receives progress messages for the user
}
