package main

import (
	"context"
	"errors"
	"syscall"
	"time"
)

// errReplaced is why this program ends. Kubernetes then starts it again.
var errReplaced = errors.New("the directory of the agent's socket was recreated, and only a new container can see the new one")

// untilReplaced returns a context that ends with errReplaced when the folder is removed. systemd
// removes it when somebody stops the agent of a Debian package.
func untilReplaced(ctx context.Context, folder string) context.Context {
	ctx, end := context.WithCancelCause(ctx)
	go func() {
		for tick := time.NewTicker(time.Second); ; {
			select {
			case <-tick.C:
			case <-ctx.Done():
				return
			}
			var is syscall.Stat_t
			if syscall.Stat(folder, &is) == nil && is.Nlink == 0 {
				end(errReplaced)
			}
		}
	}()
	return ctx
}
