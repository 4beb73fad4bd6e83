package ser2net

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
)

// host describes the system that ser2net runs on.
type host struct {
	cancelled  func() error
	localhost6 bool // localhost also resolves to ::1
	// wrappers holds the ports to which TCP wrappers restrict access. The key 0 means every port. Each
	// value is the start of an error message, and names the file with the restriction.
	wrappers map[uint16]string
}

var (
	localhost6Line = regexp.MustCompile(`(?m)^\s*::1([ \t][^#\n]*)?[ \t]localhost(\s|$)`)
	// wrapperLine matches a rule of hosts_access(5). Its groups are the daemons, and the clients with the options.
	wrapperLine = regexp.MustCompile(`(?m)^([^#:\n]*):(.*)$`)
	// refusing matches the options in hosts_options(5) with which a rule in hosts.allow can refuse a client.
	refusing = regexp.MustCompile(`deny|twist|aclexec`)
)

// inspect reads the files in the directory etc that affect the meaning of a ser2net configuration.
func inspect(ctx context.Context, etc string) *host {
	h := &host{cancelled: ctx.Err, wrappers: map[uint16]string{}}
	hosts, _ := readLimited(filepath.Join(etc, "hosts")) // a missing file is treated as empty
	addresses, _ := net.InterfaceAddrs()
	h.localhost6 = localhost6Line.Match(hosts) && slices.ContainsFunc(addresses, func(a net.Addr) bool { return a.String() == "::1/128" })
	for _, name := range []string{"hosts.allow", "hosts.deny"} {
		file := filepath.Join(etc, name)
		data, err := readLimited(file)
		isUnreadable := err != nil && !errors.Is(err, os.ErrNotExist)
		if isUnreadable || len(data) > maxSize {
			h.wrappers[0] = file + " cannot be read, and may limit"
		}
		for _, m := range wrapperLine.FindAllStringSubmatch(strings.ToLower(strings.ReplaceAll(string(data), "\\\n", "")), -1) {
			if name == "hosts.deny" || refusing.MatchString(m[2]) {
				h.addWrapper(file, m[1])
			}
		}
	}
	return h
}

// addWrapper records a TCP wrappers rule that refuses clients. Each item of daemons is a name, a pattern
// or a port number.
func (h *host) addWrapper(file, daemons string) {
	for word := range strings.FieldsSeq(strings.ReplaceAll(daemons, ",", " ")) {
		daemon, _, _ := strings.Cut(word, "@")
		if number, err := strconv.ParseUint(daemon, 10, 16); err == nil {
			h.wrappers[uint16(number)] = file + " limits"
		} else if fits, _ := filepath.Match(daemon, "ser2net"); fits || daemon == "all" || daemon == "known" {
			h.wrappers[0] = file + " limits"
		}
	}
}

// readLimited reads at most one byte more than maxSize.
func readLimited(path string) ([]byte, error) {
	f, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	return io.ReadAll(io.LimitReader(f, maxSize+1))
}

// maxWildcards is the maximum number of path components with wildcards in an include pattern. Each one
// multiplies the number of directories to search.
const maxWildcards = 2

// include reads the files that match the patterns, which ser2net expands as a shell does. A file that
// cannot be read is an error: it may set defaults that limit access.
func (r *reader) include(patterns string) error {
	if r.host == nil {
		r.leftOut = append(r.leftOut, fmt.Sprintf("include %.200s: import those files too", patterns))
		return nil
	}

	r.depth++
	if r.depth > maxDepth {
		return errIncludeCycle
	}
	defer func() {
		r.depth--
		r.isAfterInclude = true
	}()

	isLate := r.isAfterInclude
	words, err := fields(patterns, "")
	if err != nil || strings.ContainsAny(patterns, "$~`") {
		return fmt.Errorf("include %.200q: it depends on ser2net's environment; use plain absolute paths", patterns)
	}

	for _, pattern := range words {
		paths, err := glob(pattern)
		if err != nil {
			return fmt.Errorf("include %.200q: %w", pattern, err)
		}
		r.includes += max(1, len(paths))
		if r.includes > maxIncludes {
			return tooMuch(maxIncludes, "includes")
		}
		if len(paths) == 0 {
			r.notes = append(r.notes, fmt.Sprintf("include %.200s: no file matches", pattern))
		}

		for _, path := range paths {
			r.isAfterInclude = isLate
			if err := r.includeFile(path); errors.Is(err, errIncludeCycle) {
				return errIncludeCycle
			} else if err != nil {
				return fmt.Errorf("include %.200q: %w", path, err)
			}
		}
	}
	return nil
}

var errIncludeCycle = fmt.Errorf("includes are nested more than %d deep; remove the include that makes a file include itself", maxDepth)

func (r *reader) includeFile(path string) error {
	if err := r.host.cancelled(); err != nil {
		return err
	}
	if info, err := os.Stat(path); err == nil && !info.Mode().IsRegular() {
		return errors.New("it is not a regular file")
	}
	data, err := readLimited(path)
	if err != nil {
		return err
	}
	text, err := r.decode(data)
	if err != nil {
		return err
	}
	return r.readYAML(text)
}

// glob expands a pattern as a shell does. An absolute pattern with wildcards may match nothing. A relative
// pattern starts at the working directory. It must match a file, because ser2net may have used a different
// working directory.
func glob(pattern string) ([]string, error) {
	wild := slices.DeleteFunc(strings.Split(pattern, "/"), func(name string) bool { return !strings.ContainsAny(name, "*?[") })
	if len(wild) > maxWildcards {
		return nil, fmt.Errorf("more than %d of its path components have wildcards; spell out the directories", maxWildcards)
	}

	paths, err := filepath.Glob(strings.ReplaceAll(pattern, "[!", "[^"))
	if err != nil {
		return nil, err
	}
	if !strings.HasPrefix(filepath.Base(pattern), ".") {
		paths = slices.DeleteFunc(paths, func(path string) bool { return strings.HasPrefix(filepath.Base(path), ".") })
	}
	if len(paths) > 0 {
		return paths, nil
	}

	if !filepath.IsAbs(pattern) {
		return nil, errors.New("no file matches; run import in ser2net's working directory, or use an absolute path")
	}
	if _, err := os.ReadDir(filepath.Dir(pattern)); errors.Is(err, os.ErrPermission) { // Glob ignores permission errors
		return nil, err
	}
	if len(wild) == 0 {
		return nil, errors.New("the file does not exist; remove the include")
	}
	return nil, nil
}
