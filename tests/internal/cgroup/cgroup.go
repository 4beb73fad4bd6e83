// Package cgroup creates cgroup v2 groups. The gate uses them to measure each job's CPU time, and the Debian test
// machines need their controllers to run pods. See cgroups(7).
package cgroup

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"
)

// parentVariable is the environment variable that selects the parent group for New. The gate sets it for each job.
const parentVariable = "SERIALSPAN_TEST_CGROUP"

// controllers lists the controllers that the kubelet and runc require.
var controllers = []string{"cpu", "cpuset", "hugetlb", "io", "memory", "pids"}

// ErrNotMounted is returned if cgroup v2 is not mounted on this host.
var ErrNotMounted = errors.New("no control groups of version 2; mount -t cgroup2 cgroup2 /sys/fs/cgroup")

// Group is the directory of a control group.
type Group string

// New creates an empty group under the job's group, or under the root if there is none. The caller must remove it.
func New() (Group, error) {
	parent, err := findParent()
	if err != nil {
		return "", err
	}
	return parent.New()
}

// New creates an empty child of g, with g's controllers enabled.
func (g Group) New() (Group, error) {
	if err := g.handDown(); err != nil {
		return "", err
	}
	dir, err := os.MkdirTemp(string(g), "serialspan-test-")
	if err != nil {
		return "", err
	}
	return Group(dir), os.Chmod(dir, 0o755) // Go programs running as other users read the group's limits
}

func findParent() (Group, error) {
	if dir := os.Getenv(parentVariable); dir != "" {
		return Group(dir), nil
	}
	mounts, err := os.ReadFile("/proc/self/mounts")
	if err != nil {
		return "", err
	}
	for line := range strings.Lines(string(mounts)) {
		if fields := strings.Fields(line); fields[2] == "cgroup2" {
			return Group(fields[1]), nil
		}
	}
	return "", ErrNotMounted
}

// handDown enables the group's controllers for its children. Linux allows that only in the real root group and in
// groups without processes. A container's root group contains processes, so they are first moved to a child.
func (g Group) handDown() error {
	available, err := g.read("cgroup.controllers")
	if err != nil {
		return err
	}
	if _, err := g.read("cgroup.type"); err == nil { // only the real root group lacks this file
		if err := g.vacate(); err != nil {
			return err
		}
	}
	for _, name := range controllers {
		if !slices.Contains(available, name) {
			continue
		}
		if err := g.write("cgroup.subtree_control", "+"+name); err != nil {
			return fmt.Errorf("hand down the controller %s: %w", name, err)
		}
	}
	return nil
}

// vacate moves the group's processes to its child "init". It retries, because they may fork in the meantime.
func (g Group) vacate() error {
	for range 100 {
		processes, err := g.read("cgroup.procs")
		if err != nil || len(processes) == 0 {
			return err
		}
		child, err := g.Child("init")
		if err != nil {
			return err
		}
		for _, pid := range processes {
			if err := child.write("cgroup.procs", pid); err != nil && !errors.Is(err, syscall.ESRCH) {
				return fmt.Errorf("move process %s: %w", pid, err)
			}
		}
	}
	return fmt.Errorf("empty %s: it keeps getting new processes", g)
}

// Child returns the named child of g, creating it if necessary.
func (g Group) Child(name string) (Group, error) {
	dir := filepath.Join(string(g), name)
	return Group(dir), os.MkdirAll(dir, 0o755)
}

// Start starts a command in the group.
func (g Group) Start(cmd *exec.Cmd) error {
	dir, err := os.Open(string(g))
	if err != nil {
		return err
	}
	defer dir.Close()
	cmd.SysProcAttr = cmp.Or(cmd.SysProcAttr, &syscall.SysProcAttr{})
	cmd.SysProcAttr.UseCgroupFD, cmd.SysProcAttr.CgroupFD = true, int(dir.Fd())
	return cmd.Start()
}

// Env returns the environment entry that makes New create its groups under g.
func (g Group) Env() string { return parentVariable + "=" + string(g) }

// SetNice sets the group's CPU weight from a nice(1) value. With the cpu controller, a process's own nice value
// applies only within its group. Without that controller, SetNice does nothing.
func (g Group) SetNice(nice int) error {
	err := g.write("cpu.weight.nice", strconv.Itoa(nice))
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	return err
}

// ProcessorTime returns the CPU time used by the group and its descendants, including processes that have exited.
func (g Group) ProcessorTime() (time.Duration, error) {
	stat, err := g.read("cpu.stat")
	if err != nil {
		return 0, err
	}
	if len(stat) < 2 || stat[0] != "usage_usec" {
		return 0, fmt.Errorf("read %s/cpu.stat: it does not begin with usage_usec", g)
	}
	return time.ParseDuration(stat[1] + "us")
}

// Remove kills all processes in the group and its descendants, and then removes the groups.
func (g Group) Remove() error {
	_ = g.write("cgroup.kill", "1") // since Linux 5.14
	began := time.Now()
	for {
		err := RemoveEmpty(string(g))
		if err == nil || time.Since(began) > 10*time.Second {
			return err
		}
		time.Sleep(10 * time.Millisecond)
	}
}

// RemoveEmpty removes a v1 or v2 group and its descendants, except for groups that still contain processes.
func RemoveEmpty(top string) error {
	var groups []string
	_ = filepath.WalkDir(top, func(path string, entry fs.DirEntry, err error) error {
		if err == nil && entry.IsDir() {
			groups = append(groups, path)
		}
		return nil
	})
	var err error
	for _, group := range slices.Backward(groups) {
		err = errors.Join(err, os.Remove(group))
	}
	return err
}

// read returns the whitespace-separated fields of one of the group's files.
func (g Group) read(name string) ([]string, error) {
	text, err := os.ReadFile(filepath.Join(string(g), name))
	return strings.Fields(string(text)), err
}

// write writes one of the group's files. It fails with fs.ErrNotExist if the group lacks that file.
func (g Group) write(name, text string) error {
	file, err := os.OpenFile(filepath.Join(string(g), name), os.O_WRONLY, 0)
	if err != nil {
		return err
	}
	_, err = file.WriteString(text)
	return errors.Join(err, file.Close())
}
