// Package ttypath finds out whether two paths lead to one tty. It follows symbolic links, and opens nothing.
package ttypath

import "path/filepath"

// IsSame reports whether the path a leads to the tty at b now.
func IsSame(a, b string) bool { return Cache{}.IsSame(a, b) }

// Cache holds where each path has led when it was first used. It must not be nil, and is not safe for concurrent use.
type Cache map[string]destination

// destination is where a path leads. It is zero if the path does not exist.
type destination struct {
	path string // without links
	node node
}

// node identifies a character device, which may have several device nodes, as in a container. It is zero for any other file.
type node struct {
	isDevice   bool
	number     uint64
	filesystem uint64 // set only for a PTY, because each devpts counts from 0
}

// Resolve reads where a path leads, unless the cache knows that already.
func (c Cache) Resolve(path string) {
	if _, isKnown := c[path]; isKnown || !filepath.IsAbs(path) {
		return
	}

	target, _ := filepath.EvalSymlinks(path)
	c[path] = destination{target, nodeAt(path)}
}

// IsSame reports whether the path a leads to the tty at b. It calls Resolve for the paths that it needs.
func (c Cache) IsSame(a, b string) bool {
	if !filepath.IsAbs(a) || !filepath.IsAbs(b) {
		return false // a gateway, or no path
	}

	c.Resolve(a)
	to := c[a]
	if to.path == "" || to.path == b {
		return to.path == b
	}
	c.Resolve(b)
	return to.node.isDevice && to.node == c[b].node
}
