package service

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"time"

	"golang.org/x/sys/windows"
	"golang.org/x/sys/windows/registry"
	"golang.org/x/sys/windows/svc"
	"golang.org/x/sys/windows/svc/mgr"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/cmd/serialspan/internal/chans"
	"github.com/serialspan/serialspan/configs"
	"github.com/serialspan/serialspan/mesh/system"
)

// startStopTimeout is how long the service may take to start or stop.
const startStopTimeout = 30 * time.Second

// Install copies the program, and creates or updates the service and its firewall rules. It starts the service
// if the host has a configuration. The service runs as SYSTEM.
func Install(ctx context.Context, o Options) error {
	manager, err := connect("install")
	if err != nil {
		return err
	}
	defer manager.Disconnect()
	config := configs.OrYML(filepath.Join(system.ConfigDir(), configs.FileName))
	if o.Config != "" && !strings.EqualFold(o.Config, config) {
		return client.Errorf(client.Invalid, "move the files there and omit --config",
			"install service: it reads only %s, where no other user can change it", config)
	}
	if err := install(ctx, manager, o, config); err != nil {
		return fmt.Errorf("install service: %w", err)
	}
	return nil
}

func install(ctx context.Context, manager *mgr.Mgr, o Options, config string) error {
	if err := errors.Join(system.MakeSharedDir(system.ConfigDir()), system.MakeSharedDir(system.ProgramDir())); err != nil {
		return err
	}

	_, err := configs.Load(config)
	isConfigured := !errors.Is(err, configs.ErrNoConfig)
	if err != nil && isConfigured { // fail now, before a running agent is stopped
		return err
	}

	if err := copyProgram(o.Program); err != nil {
		return err
	}
	fmt.Fprintf(o.Out, "copied the program to %s\n", programPath())

	if err := allowInFirewall(ctx); err != nil { // a third-party firewall may have replaced that of Windows
		fmt.Fprintf(o.Out, "could not add firewall rules: %v; allow incoming UDP for the program\n", err)
	} else {
		fmt.Fprintln(o.Out, "added firewall rules: UDP on all networks, TCP on private and domain networks")
	}

	s, err := register(manager, config)
	if err != nil {
		return err
	}
	defer s.Close()

	if err := stop(ctx, s); err != nil {
		return err
	}
	_ = os.Remove(programPath() + oldSuffix) // the file may not exist, or may still be running

	if !isConfigured {
		fmt.Fprintln(o.Out, `installed the service; it starts after "serialspan init" or "serialspan join"`)
		return nil
	}
	if err := start(ctx, s); err != nil {
		return err
	}
	fmt.Fprintf(o.Out, "the service is running and will start with Windows; its log is %s\n", system.LogFile())
	return nil
}

// Uninstall removes the service, its firewall rules and the copy of the program. The configuration, secret and
// state are kept.
func Uninstall(ctx context.Context, o Options) error {
	manager, err := connect("uninstall")
	if err != nil {
		return err
	}
	defer manager.Disconnect()

	s, err := manager.OpenService(system.ServiceName)
	if errors.Is(err, windows.ERROR_SERVICE_DOES_NOT_EXIST) {
		return client.Errorf(client.NotFound, "", "uninstall service: it is not installed")
	}
	if err == nil {
		defer s.Close()
		if err = stop(ctx, s); err == nil {
			err = s.Delete()
		}
	}
	if err != nil {
		return fmt.Errorf("uninstall service: %w", err)
	}
	fmt.Fprintf(o.Out, "removed the service; its configuration, secret and state remain in %s\n", system.ConfigDir())

	if err := removeFromFirewall(ctx); err != nil {
		fmt.Fprintf(o.Out, "could not remove the firewall rules %q: %v\n", ruleName, err)
	}

	_ = os.Remove(programPath() + oldSuffix) // the file may not exist
	if err := os.Remove(programPath()); err != nil && !errors.Is(err, fs.ErrNotExist) {
		fmt.Fprintf(o.Out, "%s is in use, perhaps by this command; delete it afterwards\n", programPath())
	}
	_ = os.Remove(system.ProgramDir()) // succeeds only if the directory is empty
	return nil
}

func connect(verb string) (*mgr.Mgr, error) {
	if !system.IsAdmin() {
		return nil, client.Errorf(client.Refused, `run it in a terminal opened with "Run as administrator"`,
			"%s service: must be run as %s", verb, system.Admin)
	}
	manager, err := mgr.Connect()
	if err != nil {
		return nil, fmt.Errorf("%s service: %w", verb, err)
	}
	return manager, nil
}

// register creates or updates the service. On the first installation, it also records which user installed it.
func register(manager *mgr.Mgr, configFile string) (*mgr.Service, error) {
	config := mgr.Config{
		ServiceType: windows.SERVICE_WIN32_OWN_PROCESS, StartType: mgr.StartAutomatic, ErrorControl: mgr.ErrorNormal,
		DisplayName: "SerialSpan", Description: "Shares serial devices with other hosts.",
	}
	args := []string{"agent", "--" + Flag, "--config", configFile}

	s, err := manager.OpenService(system.ServiceName)
	if errors.Is(err, windows.ERROR_SERVICE_DOES_NOT_EXIST) {
		s, err = manager.CreateService(system.ServiceName, programPath(), config, args...)
	} else if err == nil {
		command := windows.StringToUTF16Ptr(windows.ComposeCommandLine(append([]string{programPath()}, args...)))
		err = windows.ChangeServiceConfig(s.Handle, config.ServiceType, config.StartType, config.ErrorControl, command, nil, nil, nil, nil, nil, nil)
	}

	if err == nil {
		const forgetAfter = 24 * 60 * 60 // seconds
		err = s.SetRecoveryActions([]mgr.RecoveryAction{
			{Type: mgr.ServiceRestart, Delay: time.Second}, {Type: mgr.ServiceRestart, Delay: 5 * time.Second},
			{Type: mgr.ServiceRestart, Delay: 30 * time.Second},
		}, forgetAfter)
	}
	if err == nil && system.Installer() == "" {
		err = recordInstaller()
	}

	if err != nil && s != nil {
		_ = s.Close()
	}
	return s, err
}

func recordInstaller() error {
	key, err := registry.OpenKey(registry.LOCAL_MACHINE, system.ServiceKey, registry.SET_VALUE)
	if err != nil {
		return err
	}
	defer key.Close()
	return key.SetStringValue(system.InstallerValue, system.UserSID())
}

// start starts the service, and waits until its agent listens.
func start(ctx context.Context, s *mgr.Service) error {
	err := await(ctx, s, func(svc.State) (bool, error) {
		err := s.Start()
		if errors.Is(err, windows.ERROR_SERVICE_DATABASE_LOCKED) { // the database is locked while other services start; retry
			return false, nil
		}
		return true, err
	})

	if err == nil {
		err = await(ctx, s, func(state svc.State) (bool, error) {
			if state == svc.Stopped {
				return false, errors.New("it exited")
			}
			return system.PipeExists(controlPipe()), nil
		})
	}
	if err != nil {
		return fmt.Errorf("start it: %w; see %s for the cause, and check that no unelevated user owns or can modify its folder", err, system.LogFile())
	}
	return nil
}

// controlPipe returns the name of the service's control pipe.
func controlPipe() string {
	if socket := configs.SocketIn(filepath.Join(system.ConfigDir(), configs.FileName)); socket != "" {
		return socket
	}
	return system.HostPipe
}

// stop stops the service if it is running, and waits until its process has exited. The process exits shortly
// after the service reports that it has stopped, and its file cannot be deleted until then.
func stop(ctx context.Context, s *mgr.Service) error {
	hasEnded := func() bool { return true }
	status, _ := s.Query() // await reports the error
	if process, err := windows.OpenProcess(windows.SYNCHRONIZE, false, status.ProcessId); err == nil {
		defer windows.CloseHandle(process)
		hasEnded = func() bool {
			state, _ := windows.WaitForSingleObject(process, 0)
			return state != uint32(windows.WAIT_TIMEOUT)
		}
	}

	err := await(ctx, s, func(state svc.State) (bool, error) {
		if state == svc.Running {
			_, _ = s.Control(svc.Stop) // the next poll shows whether this worked
		}
		return state == svc.Stopped && hasEnded(), nil
	})
	if err != nil {
		return fmt.Errorf("stop it: %w", err)
	}
	return nil
}

// await polls the state of the service until isDone returns true or an error. It gives up after
// startStopTimeout.
func await(ctx context.Context, s *mgr.Service, isDone func(svc.State) (bool, error)) error {
	ctx, cancel := context.WithTimeoutCause(ctx, startStopTimeout, fmt.Errorf("timed out after %v", startStopTimeout))
	defer cancel()
	for {
		status, err := s.Query()
		if err != nil {
			return err
		}
		if done, err := isDone(status.State); done || err != nil {
			return err
		}
		if !chans.Sleep(ctx, 100*time.Millisecond) {
			return context.Cause(ctx)
		}
	}
}
