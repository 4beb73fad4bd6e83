package service

import (
	"context"
	"fmt"
	"runtime/debug"

	"golang.org/x/sys/windows/svc"

	"github.com/serialspan/serialspan/mesh/system"
)

// Flag is the flag that Windows passes to the "agent" command when it starts the service.
const Flag = "windows-service"

// logSize is the size limit in bytes of the log file, and so also of its backup.
const logSize = 4 << 20

// OpenLog opens the service's log, which stays open until the process exits. Go's crash output is written
// there too.
func OpenLog() (*Log, error) {
	if err := system.MakeSharedDir(system.ConfigDir()); err != nil {
		return nil, err
	}
	log, err := NewLog(system.LogFile(), logSize)
	if err != nil {
		return nil, err
	}
	return log, debug.SetCrashOutput(log.file, debug.CrashOptions{})
}

// Run calls run as a Windows service. The context of run ends when Windows stops the service or shuts down. If
// run fails, Run returns the error without reporting a stop to Windows. The caller must then exit, and Windows
// restarts the service.
func Run(ctx context.Context, run func(context.Context) error) error {
	// Ignore signals, because Go reports a user's logoff as SIGTERM.
	ctx, stop := context.WithCancel(context.WithoutCancel(ctx))
	defer stop()
	h := handler{started: make(chan struct{}), stop: stop, stopped: make(chan struct{})}
	dispatched := make(chan error, 1)
	go func() { dispatched <- svc.Run(system.ServiceName, h) }()
	select {
	case <-h.started:
	case err := <-dispatched:
		return fmt.Errorf("run as a service: %w; --%s is only for the Windows service manager", err, Flag)
	}
	if err := run(ctx); err != nil && ctx.Err() == nil {
		return err
	}
	close(h.stopped)
	return <-dispatched
}

// handler handles the requests of the Windows service control manager.
type handler struct {
	started chan struct{} // Execute closes it when the service is running
	stop    func()
	stopped chan struct{} // Run closes it when the agent has stopped
}

// Execute implements svc.Handler.
func (h handler) Execute(_ []string, requests <-chan svc.ChangeRequest, status chan<- svc.Status) (isOwnCode bool, code uint32) {
	status <- svc.Status{State: svc.Running, Accepts: svc.AcceptStop | svc.AcceptShutdown}
	close(h.started)
	for {
		select {
		case <-h.stopped:
			return false, 0
		case request := <-requests:
			switch request.Cmd {
			case svc.Interrogate:
				status <- request.CurrentStatus
			case svc.Stop, svc.Shutdown:
				status <- svc.Status{State: svc.StopPending, WaitHint: uint32(startStopTimeout.Milliseconds())}
				h.stop()
			}
		}
	}
}
