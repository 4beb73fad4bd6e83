package configs

import (
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
)

const stateDirKey = "node.state_dir"

// stateDirPattern finds the value of node.state_dir outside comments, even in a file that is not valid YAML.
var stateDirPattern = regexp.MustCompile(`(?m)^[^#\n]*?\bstate_dir["']?[ \t]*:[ \t]*("(?:[^"\\\n]|\\.)*"|'[^'\n]*'|[^,}#\r\n]+)`)

// PossibleStateDirs returns the directories that node.state_dir may have named before the file became invalid, with the
// most likely one first. file is an absolute path.
func PossibleStateDirs(file string, settings ...Setting) []string {
	var dirs []string
	for _, s := range slices.Backward(settings) {
		if s.Key == stateDirKey {
			dirs = append(dirs, s.Value)
		}
	}
	dirs = append(dirs, strings.TrimRight(os.Getenv("SERIALSPAN_NODE_STATE_DIR"), "\r\n"))

	data, _ := readTrusted(file)                                      // the other directories remain
	dirs = append(dirs, stateDirIn(data), "state", defaultStateDir()) // "init --dir" creates state beside the file

	dirs = slices.DeleteFunc(dirs, func(dir string) bool { return dir == "" })
	for i, dir := range dirs {
		dirs[i] = resolvePath(filepath.Dir(file), dir)
	}
	return dirs
}

// stateDirIn returns the first value of state_dir in the text of a file, or "".
func stateDirIn(data []byte) string {
	found := stateDirPattern.FindSubmatch(data)
	if found == nil {
		return ""
	}

	value := strings.TrimSpace(string(found[1]))
	if unquoted, err := strconv.Unquote(value); err == nil {
		return unquoted
	}
	return strings.Trim(value, `"'`)
}
