//go:build unix

package service

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/registry/naming"
)

// configFile is the path of the service's configuration file.
const configFile = "/etc/serialspan/serialspan.yaml"

// removedMessage is the format of the message that Uninstall prints. Its argument is the state directory.
const removedMessage = `removed the service; the configuration and state, including secrets, were kept
To retire this host, run "serialspan nodes remove" for it on the other members, then run here:

  sudo rm -r /etc/serialspan %s
`

// notInstalled returns the error for uninstalling a service that Install did not create. next is the advice
// for the user, and may be empty.
func notInstalled(next string) error {
	return client.Errorf(client.NotFound, next, "it was not installed by \"serialspan service install\"")
}

// host is the system on which the service is installed. Tests set their own root directory and run function.
type host struct {
	root    string // prefix for all paths; empty except in tests
	rootUID int    // user ID of root; 0 except in tests
	// run runs a system command. Its error includes the command's output.
	run func(ctx context.Context, command ...string) error
}

// Install creates the service and starts it. If the service already exists, Install replaces it.
func Install(ctx context.Context, o Options) error {
	if runtime.GOOS == "darwin" {
		return runAsRoot(ctx, "install", o, host.installDaemon)
	}
	return runAsRoot(ctx, "install", o, host.installUnit)
}

// Uninstall stops the service and removes it. The configuration and state are kept.
func Uninstall(ctx context.Context, o Options) error {
	if runtime.GOOS == "darwin" {
		return runAsRoot(ctx, "uninstall", o, host.removeDaemon)
	}
	return runAsRoot(ctx, "uninstall", o, host.removeUnit)
}

func runAsRoot(ctx context.Context, verb string, o Options, work func(host, context.Context, Options) error) error {
	if o.Config != "" && o.Config != configFile {
		return client.Errorf(client.Invalid, "move the configuration there and omit --config", "%s service: it reads only %s", verb, configFile)
	}
	if os.Geteuid() != 0 {
		return client.Errorf(client.Refused, "run it with sudo", "%s service: root is required", verb)
	}
	if err := work(host{run: runProgram}, ctx, o); err != nil {
		return fmt.Errorf("%s service: %w", verb, err)
	}
	return nil
}

func runProgram(ctx context.Context, command ...string) error {
	if out, err := exec.CommandContext(ctx, command[0], command[1:]...).CombinedOutput(); err != nil {
		return fmt.Errorf("%s: %w: %s", strings.Join(command, " "), err, bytes.TrimSpace(out))
	}
	return nil
}

func (h host) has(path string) bool {
	_, err := os.Lstat(h.root + path)
	return err == nil
}

// isConfigured reports whether "serialspan init" or "serialspan join" has run.
func (h host) isConfigured() bool {
	return h.has(configFile) || h.has(strings.Replace(configFile, ".yaml", ".yml", 1))
}

// copyProgram puts a copy of the program at path.
func (h host) copyProgram(program, path string) error {
	data, err := os.ReadFile(program)
	if err != nil {
		return err
	}
	return h.writeFile(path, data, 0o755)
}

// writeFile replaces the file at path atomically. A running program keeps using the old file.
func (h host) writeFile(path string, data []byte, mode fs.FileMode) error {
	dir := h.root + filepath.Dir(path)
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return err
	}
	if err := h.checkOnlyRootCanWrite(dir); err != nil {
		return err
	}
	f, err := os.CreateTemp(dir, ".serialspan-")
	if err != nil {
		return err
	}
	defer os.Remove(f.Name())
	_, err = f.Write(data)
	if err = errors.Join(err, f.Chmod(mode), f.Sync(), f.Close()); err != nil {
		return err
	}
	return os.Rename(f.Name(), h.root+path)
}

// checkOnlyRootCanWrite returns an error if a user other than root can modify dir or any of its parents. Such
// a user could replace the program, and so become root.
func (h host) checkOnlyRootCanWrite(dir string) error {
	target, err := filepath.EvalSymlinks(dir)
	if err != nil {
		return err
	}

	for _, at := range []string{dir, target} {
		for ; len(at) >= len(h.root); at = filepath.Dir(at) {
			var info unix.Stat_t
			if err := unix.Stat(at, &info); err != nil {
				return &fs.PathError{Op: "stat", Path: at, Err: err}
			}
			if int(info.Uid) != h.rootUID || info.Mode&0o022 != 0 {
				return fmt.Errorf("the directory %s is writable by users other than root; run: chown root %[2]s && chmod go-w %[2]s", at, naming.ShellWord(at))
			}
			if at == "/" {
				break
			}
		}
	}
	return nil
}

// remove deletes files, and ignores those that do not exist.
func (h host) remove(paths ...string) error {
	for _, path := range paths {
		if err := os.Remove(h.root + path); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
	}
	return nil
}
