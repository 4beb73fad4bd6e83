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

// startAgain returns errStartAgain, which makes adaptAgent start a new agent in this process. Windows has no
// equivalent of exec.
func startAgain() error { return errStartAgain }

// adaptAgent wraps the "agent" command in a loop that handles restarts, and lets Windows run it as a service.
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
			a.err = log // the command's final error goes to the log too
			a.queueLog()
			defer a.logQueue.Flush() // Windows may end the process once the service has stopped

			if err = run(ctx); errors.Is(err, configs.ErrNoConfig) {
				a.note("%v", err)
				return nil // report success, because a restart by Windows would not help
			}
			return err
		})
	}
}

// quotedPath matches a Windows path as formatted by %q. The path starts with a drive letter, or with \\.\ for
// a pipe or port.
var quotedPath = regexp.MustCompile(`"([A-Za-z]:|\\\\\\\\\.)\\\\[^"]*"`)

// plainPaths replaces the doubled backslashes in the quoted paths of an error message with single ones.
func plainPaths(line string) string {
	return quotedPath.ReplaceAllStringFunc(line, func(path string) string { return strings.ReplaceAll(path, `\\`, `\`) })
}
