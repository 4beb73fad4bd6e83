//go:build !portable

package pathwatch

import (
	"maps"
	"os"
	"path/filepath"
	"strings"
)

// maxLinks is the maximum number of symbolic links in a path, the same as in the kernel. The limit stops
// loops of links.
const maxLinks = 40

// end is the name with which trail marks the file at the end of a path. It is empty, because inotify
// events for the watched file itself carry no name.
const end = ""

// trails merges the results of trail for all paths.
func trails(paths []string) map[string]map[string]bool {
	all := map[string]map[string]bool{}
	for _, path := range paths {
		for dir, names := range trail(path) {
			if all[dir] == nil {
				all[dir] = names
			} else {
				maps.Copy(all[dir], names)
			}
		}
	}
	return all
}

// trail returns the directories that the kernel visits when it resolves an absolute path. It maps each
// directory to the set of names that the kernel looks up there. The result also includes the final file,
// with the name end in its set.
func trail(path string) map[string]map[string]bool {
	steps := map[string]map[string]bool{}
	dir := "/"
	left := strings.Split(path, "/")
	links := 0
	for len(left) > 0 {
		name := left[0]
		left = left[1:]
		switch name {
		case "", ".":
			continue
		case "..":
			dir = filepath.Dir(dir)
			continue
		}

		if steps[dir] == nil {
			steps[dir] = map[string]bool{}
		}
		steps[dir][name] = true

		target, err := os.Readlink(filepath.Join(dir, name))
		if err != nil {
			dir = filepath.Join(dir, name)
			continue
		}

		links++
		if links > maxLinks {
			return steps
		}
		if filepath.IsAbs(target) {
			dir = "/"
		}
		left = append(strings.Split(target, "/"), left...)
	}

	if steps[dir] == nil {
		steps[dir] = map[string]bool{}
	}
	steps[dir][end] = true
	return steps
}
