package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"

	"github.com/spf13/cobra"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/cmd/serialspan/internal/cli/output"
)

// listing is a command that shows part of the agent's state, either once or after every change. A is the type
// of the response, which --json prints.
type listing[A any] struct {
	use, short string
	aliases    []string
	list       client.List
	get        func(context.Context, *client.Client) (A, error)
	print      func(*output.Page, A)
}

func (l listing[A]) command(a *app) *cobra.Command {
	c := &cobra.Command{Use: l.use, Aliases: l.aliases, Short: l.short, Args: cobra.NoArgs, ValidArgsFunction: cobra.NoFileCompletions}
	asJSON := jsonFlag(c)
	watch := c.Flags().Bool("watch", false, "refresh on every change until Ctrl-C; with --json, one object per line")
	c.RunE = func(c *cobra.Command, _ []string) error {
		if *watch {
			return l.watch(c.Context(), a, *asJSON)
		}
		answer, err := l.get(c.Context(), a.client())
		if err != nil {
			return err
		}
		return printAnswer(a, *asJSON, answer, l.print)
	}
	return c
}

// printAnswer prints answer as JSON if asJSON is set. Otherwise it formats answer with show.
func printAnswer[A any](a *app, asJSON bool, answer A, show func(*output.Page, A)) error {
	if asJSON {
		return a.printJSON(answer)
	}
	page := output.NewPage(a.out)
	show(page, answer)
	return page.Write(a.out, a.err)
}

// watch prints the listing after every change. On a terminal, each listing replaces the previous one.
// Otherwise it is appended to the output.
func (l listing[A]) watch(ctx context.Context, a *app, asJSON bool) error {
	first := true
	err := a.client().Watch(ctx, l.list, func(line []byte) error {
		defer func() { first = false }()
		if asJSON {
			_, err := fmt.Fprintf(output.Escaping(a.out), "%s\n", line)
			return err
		}

		var answer A
		if err := json.Unmarshal(line, &answer); err != nil {
			return fmt.Errorf("read agent response: %w", err)
		}

		out := output.NewPage(a.out)
		l.print(out, answer)
		if out.Rows > 0 {
			return out.Redraw(a.out, first)
		}
		if !first {
			fmt.Fprintln(a.out)
		}
		return out.Write(a.out, a.err)
	})

	if ctx.Err() != nil && errors.Is(err, context.Canceled) {
		return nil // the user pressed Ctrl-C
	}
	return err
}

// printJSON prints value as indented JSON.
func (a *app) printJSON(value any) error {
	data, err := json.MarshalIndent(value, "", "  ")
	if err != nil {
		return fmt.Errorf("encode response: %w", err)
	}
	_, err = fmt.Fprintf(output.Escaping(a.out), "%s\n", data)
	return err
}

// jsonFlag adds --json.
func jsonFlag(c *cobra.Command) *bool {
	return c.Flags().Bool("json", false, "print JSON ("+client.Version+") for scripts")
}
