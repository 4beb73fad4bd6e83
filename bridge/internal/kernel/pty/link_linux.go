package pty

import (
	"cmp"
	"crypto/rand"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strconv"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/serialspan/serialspan/mesh/problem"
)

// ErrLinkTaken is wrapped by errors that report a file at the link's path that must not be replaced.
//
// Only a link to a terminal is replaced, because an earlier run must have left it there. The number of
// that terminal does not matter, since the kernel reuses numbers.
var ErrLinkTaken = errors.New("the path is taken")

// Link describes a symbolic link to a terminal. The zero value means no link.
//
// An attachment creates, replaces and removes the link at different times, and the path may be
// redirected in between. For example, a user who owns a directory on the path can replace it with a link
// to one of root's directories. So an agent that runs as root does not use root's permissions there. It
// uses the permissions of the user who requested the link, or of the user who could have changed the
// path. The kernel then refuses anything that this user may not do.
type Link struct {
	Path string // the absolute path of the link
	// User is the ID of the user who requested the link, and Groups are that user's groups. 0 means
	// root, or a user who may request anything that root may do. An agent that does not run as root
	// ignores both fields, and uses its own permissions.
	User   int
	Groups []int
	// MakeDirs creates missing directories on the path. An agent that runs as root creates them only
	// where no other user can change the path.
	MakeDirs bool
	// Devpts is the absolute path of the devpts mount that contains the terminal; empty means /dev/pts.
	// If the mount is below the link's directory, the link is relative, so that both can be mounted
	// together elsewhere.
	Devpts string
}

// ptmx returns the path that is opened to create a terminal.
func (l Link) ptmx() string { return cmp.Or(l.Devpts, "/dev") + "/ptmx" }

// node returns the path of the terminal with this number.
func (l Link) node(number int) string {
	return filepath.Join(cmp.Or(l.Devpts, "/dev/pts"), strconv.Itoa(number))
}

// target returns what the link must contain in order to point to path. See Link.Devpts for when that is
// a relative path.
func (l Link) target(path string) string {
	below, ok := strings.CutPrefix(path, filepath.Dir(l.Path)+"/")
	if l.Devpts == "" || !ok {
		return path
	}
	return below
}

// In opens the link's directory, and calls work with the directory's descriptor and the link's name.
// work runs on a thread with restricted permissions; see Link.
func (l Link) In(work func(dir int, name string) error) error {
	if !filepath.IsAbs(l.Path) {
		return errors.New("the path must be absolute")
	}

	base := unix.AT_FDCWD
	rest := filepath.Dir(l.Path)
	creds := credentials{l.User, l.Groups}
	var err error
	switch {
	case os.Geteuid() != 0 && l.MakeDirs:
		err = os.MkdirAll(rest, 0o755)
	case os.Geteuid() == 0 && l.User == 0:
		base, rest, creds, err = followAsRoot(rest, l.MakeDirs)
		defer func() { _ = unix.Close(base) }() // base may be -1
	}

	if err == nil {
		err = creds.use(func() error {
			dir, err := unix.Openat(base, cmp.Or(rest, "."), unix.O_PATH|unix.O_DIRECTORY|unix.O_CLOEXEC, 0)
			if err != nil {
				return fmt.Errorf("open its directory: %w", err)
			}
			defer func() { _ = unix.Close(dir) }()
			return work(dir, filepath.Base(l.Path))
		})
	}

	if creds.user != 0 && errors.Is(err, fs.ErrPermission) {
		return problem.Advise(fmt.Errorf("user %d does not have permission: %w", creds.user, err), "choose a directory that the user can write to")
	}
	return err
}

// check returns an error if the link could not be created. It can be called before the terminal exists.
func (l Link) check() error {
	if l.Path == "" {
		return nil
	}
	err := l.In(func(dir int, name string) error {
		_, err := l.existing(dir, name)
		return err
	})
	return l.wrap("create", err)
}

func (l Link) wrap(verb string, err error) error {
	if err == nil {
		return nil
	}
	return fmt.Errorf("%s link %q: %w", verb, l.Path, err)
}

// existing returns the target of the link that is at the path now, or "" if the path is free. It fails
// with ErrLinkTaken if the path holds anything other than a link to a terminal.
func (l Link) existing(dir int, name string) (target string, err error) {
	target, err = readLink(dir, name)
	switch {
	case errors.Is(err, fs.ErrNotExist):
		return "", nil
	case errors.Is(err, unix.EINVAL):
		return "", problem.Advise(fmt.Errorf("%w by something that is not a symbolic link", ErrLinkTaken), "move it or choose a different path")
	case err != nil:
		return "", err
	case strings.HasPrefix(target, stickEntries):
		return target, nil
	}
	number, ok := strings.CutPrefix(target, filepath.Dir(l.target(l.node(0)))+"/")
	if !ok || number == "" || strings.Trim(number, "0123456789") != "" {
		return "", problem.Advise(fmt.Errorf("%w by a link to %q", ErrLinkTaken, target), "remove it or choose a different path")
	}
	return target, nil
}

func readLink(dir int, name string) (string, error) {
	target := make([]byte, unix.PathMax)
	n, err := unix.Readlinkat(dir, name, target)
	return string(target[:max(n, 0)]), err
}

// make points the link to node. It atomically replaces an existing link to another terminal, but never
// any other file.
func (l Link) make(node string) error {
	if l.Path == "" {
		return nil
	}

	node = l.target(node)
	err := l.In(func(dir int, name string) error {
		target, err := l.existing(dir, name)
		if err != nil || target == node { // an adopted terminal already has the right link
			return err
		}

		if target == "" {
			if err = unix.Symlinkat(node, dir, name); errors.Is(err, fs.ErrExist) {
				return ErrLinkTaken
			}
			return err
		}

		swap := "." + name + "." + rand.Text()
		if err := unix.Symlinkat(node, dir, swap); err != nil {
			return err
		}
		if err := unix.Renameat(dir, swap, dir, name); err != nil {
			return errors.Join(err, unix.Unlinkat(dir, swap, 0))
		}
		return nil
	})
	return l.wrap("create", err)
}

// RemoveStale removes a link that an earlier process left behind, if the link still points to node. If
// node is empty, it removes a link to any terminal.
func (l Link) RemoveStale(node string) error {
	if node != "" {
		return l.remove(node)
	}
	l.MakeDirs = false
	err := l.In(func(dir int, name string) error {
		if target, err := l.existing(dir, name); err != nil || target == "" {
			return nil // the path holds no link to a terminal
		}
		return unix.Unlinkat(dir, name, 0)
	})
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	return l.wrap("remove", err)
}

// remove removes the link if it still points to node.
func (l Link) remove(node string) error {
	if l.Path == "" {
		return nil
	}
	node = l.target(node)
	err := l.In(func(dir int, name string) error {
		if target, err := readLink(dir, name); err != nil || target != node {
			return nil // the link is gone, or points to another terminal now
		}
		return unix.Unlinkat(dir, name, 0)
	})
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	return l.wrap("remove", err)
}
