// Package pathwatch reports when the file at a path may have changed. Examples are a tty
// that a rule names by its path, and the configuration file.
// This package is part of the agent, and is not designed for use in other programs.
//
// The file may change although its own directory does not. The path may lead through symbolic links,
// which udev creates (/dev/serial/by-id) and Kubernetes replaces (..data in a ConfigMap). It may also
// lead through directories that do not exist yet. So the package uses inotify(7) to watch every
// directory along the path, for the names that the kernel looks up in it. If the contents matter, it
// also watches the file for writes. After each change it resolves the path again. inotify does not
// report a mount over one of the directories, so callers should also check the path periodically.
//
// On systems other than Linux, the package polls the paths twice a second.
//
// # Goroutines
//
// Watch blocks on its caller's goroutine. When its context is done, the inotify instance is
// closed on a goroutine of context.AfterFunc.
package pathwatch
