//go:build !portable

package pathwatch

import (
	"maps"
	"os"
	"path/filepath"
	"strings"
)

// maxLinks is how many symbolic links a path may have, as for the kernel. It ends loops of links.
const maxLinks = 40

// end is the name that trail uses for the end of a path. It is empty, because inotify gives
// no name for events of the watched file itself.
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

// trail returns the directories that the kernel goes through for an absolute path, each
// with the names that it looks up there. The end of the path is among them, with the name
// end.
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
