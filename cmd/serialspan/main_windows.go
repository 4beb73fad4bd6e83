package main

import (
	"context"
	"errors"
	"regexp"
	"strings"

	"github.com/spf13/cobra"

	"github.com/serialspan/serialspan/cmd/serialspan/internal/cli/service"
	"github.com/serialspan/serialspan/configs"
)

var errStartAgain = errors.New("the agent is restarting")

// startAgain asks for a new agent in this process: Windows cannot replace the program of a process.
func startAgain() error { return errStartAgain }

// adaptAgent makes the command "agent" repeat itself for each restart, and lets Windows run it as a service.
func (a *app) adaptAgent(c *cobra.Command) {
	isService := c.Flags().Bool(service.Flag, false, "")
	_ = c.Flags().MarkHidden(service.Flag) // the flag exists
	once := c.RunE
	run := func(ctx context.Context) error {
		for c.SetContext(ctx); ; {
			if err := once(c, nil); !errors.Is(err, errStartAgain) {
				return err
			}
		}
	}
	c.RunE = func(c *cobra.Command, _ []string) error {
		if !*isService {
			return run(c.Context())
		}
		return service.Run(c.Context(), func(ctx context.Context) error {
			log, err := service.OpenLog()
			if err != nil {
				return err
			}
			a.err = log // also for the error with which the command ends
			queueLog(a)
			defer a.logQueue.Flush() // Windows may end the process once the service has stopped
			if err = run(ctx); errors.Is(err, configs.ErrNoConfig) {
				a.note("%v", err)
				return nil // another start would not help
			}
			return err
		})
	}
}

// quotedPath matches a path with a drive, or that of a pipe or port, as %q writes it.
var quotedPath = regexp.MustCompile(`"([A-Za-z]:|\\\\\\\\\.)\\\\[^"]*"`)

// plainPaths takes the doubled backslashes out of the paths in the line of an error.
func plainPaths(line string) string {
	return quotedPath.ReplaceAllStringFunc(line, func(path string) string { return strings.ReplaceAll(path, `\\`, `\`) })
}
