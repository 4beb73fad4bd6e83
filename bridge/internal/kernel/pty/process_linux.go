package pty

import (
	"bytes"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"golang.org/x/sys/unix"
)

// process describes a running process, as /proc shows it.
type process struct {
	pid, parent int
	name        string
	started     string // in clock ticks since the boot; it tells a process from a later one with the same ID
}

// readProcess returns false if the process has exited, or is hidden from this one.
func readProcess(pid int) (process, bool) {
	stat, _ := os.ReadFile(procPath(pid, "stat"))
	return parseProcess(pid, stat)
}

// parseProcess parses /proc/PID/stat. The format is "PID (NAME) STATE PARENT …", and NAME may contain any byte
// (proc_pid_stat(5)).
func parseProcess(pid int, stat []byte) (process, bool) {
	const state, parent, started = 0, 1, 19 // positions after the name

	from, to := bytes.IndexByte(stat, '('), bytes.LastIndexByte(stat, ')')
	fields := strings.Fields(string(stat[to+1:]))
	if from < 0 || to < from || len(fields) <= started {
		return process{}, false
	}

	p := process{pid: pid, name: string(stat[from+1 : to]), started: fields[started]}
	p.parent, _ = strconv.Atoi(fields[parent])
	return p, fields[state] != "Z"
}

func (p process) isRunning() bool {
	now, ok := readProcess(p.pid)
	return ok && now.started == p.started
}

func procPath(pid int, name string) string { return filepath.Join("/proc", strconv.Itoa(pid), name) }

// otherProcesses returns the IDs of all visible processes except this one.
func otherProcesses() (pids []int) {
	entries, _ := os.ReadDir("/proc")
	for _, e := range entries {
		if pid, err := strconv.Atoi(e.Name()); err == nil && pid != os.Getpid() {
			pids = append(pids, pid)
		}
	}
	return pids
}

// slaveID identifies the slave of a pseudoterminal.
type slaveID struct {
	devpts, inode uint64
	// isHungUp is true once the master is closed. It tells the slave from a later one with the same number.
	isHungUp bool
}

func slaveAt(path string) (slaveID, error) {
	var stat unix.Stat_t
	err := unix.Stat(path, &stat)
	return slaveID{devpts: uint64(stat.Dev), inode: stat.Ino, isHungUp: stat.Nlink == 0}, err
}

// slavesOf returns the slaves that a process has open. It calls stat only for descriptors that appear to be slaves,
// because stat may hang on a network file system.
func slavesOf(pid int) (all []slaveID) {
	dir := procPath(pid, "fd")
	descriptors, _ := os.ReadDir(dir)
	for _, d := range descriptors {
		link := filepath.Join(dir, d.Name())
		target, _ := os.Readlink(link)
		_, err := strconv.Atoi(filepath.Base(strings.TrimSuffix(target, " (deleted)")))
		if err != nil || !strings.Contains(target, "pts/") {
			continue
		}
		if slave, err := slaveAt(link); err == nil {
			all = append(all, slave)
		}
	}
	return all
}

// holdersBySlave searches /proc for the other processes that have a slave open. It does not find processes outside
// this PID namespace and its descendants, or those of other users unless this process runs as root.
func holdersBySlave() map[slaveID][]process {
	all := map[slaveID][]process{}
	for _, pid := range otherProcesses() {
		slaves := slavesOf(pid)
		if len(slaves) == 0 {
			continue
		}

		p, isRunning := readProcess(pid)
		for _, slave := range slaves {
			if isRunning && !slices.Contains(all[slave], p) {
				all[slave] = append(all[slave], p)
			}
		}
	}
	return all
}

// withoutHeirs omits each holder whose parent is a holder too, because it has probably inherited the descriptor.
func withoutHeirs(holders []process) []process {
	return slices.DeleteFunc(slices.Clone(holders), func(child process) bool {
		return slices.ContainsFunc(holders, func(p process) bool { return p.pid == child.parent })
	})
}
