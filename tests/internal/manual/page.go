// Package manual reads the Markdown pages of the repository, for tests that check or run their examples.
package manual

import (
	"fmt"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/serialspan/serialspan/tests/internal/lab"
)

// Pages with transcripts that a test replays.
const (
	MetersPage    = "docs/meters.md"
	ModbusPage    = "docs/modbus.md"
	RepairsPage   = "docs/repairs.md"
	ManySitesPage = "docs/many-sites.md"
	ClusterPage   = "docs/cluster.md"
)

// Pages with reverse proxy configurations that a test runs.
const (
	HTTPSPage = "docs/networks.md"
	WebUIPage = "docs/web-ui.md"
)

// CapturePage has a script that reads a capture file.
const CapturePage = "docs/reference/capture-format.md"

// GeneratedPages lists the pages that other tests compare with their source. Their code blocks are ignored here.
var GeneratedPages = []string{"configs/REFERENCE.md", "configs/profiles/TABLE.md", "docs/reference/cli.md", "docs/reference/control-api.md"}

// Page is a Markdown file of the repository.
type Page struct {
	Path     string // relative to the repository root
	Prose    string // the text outside fenced code blocks
	Blocks   []Block
	Indented []int // line numbers of indented code blocks
}

// Block is a fenced code block. Where is "page:line".
type Block struct{ Page, Where, Label, Text string }

var fenceLine = regexp.MustCompile("^([ >]*)(```+|~~~+)(.*)$")

// Parse splits a page into prose and code blocks.
func Parse(name, text string) Page {
	p, fence, indent, last := Page{Path: name}, "", "", ""
	for i, line := range strings.Split(text, "\n") {
		m := fenceLine.FindStringSubmatch(line)
		switch {
		case fence == "" && m != nil:
			indent, fence = m[1], m[2]
			p.Blocks = append(p.Blocks, Block{Page: name, Where: fmt.Sprintf("%s:%d", name, i+1), Label: strings.TrimSpace(m[3])})
		case m != nil && m[2] == fence && m[3] == "":
			fence = ""
		case fence != "":
			p.Blocks[len(p.Blocks)-1].Text += strings.TrimPrefix(line, indent) + "\n"
		default:
			isIndented := strings.HasPrefix(line, "    ") || strings.HasPrefix(line, "\t")
			if (isIndented && (last == "" || last[0] == '#')) || strings.Contains(line, "<pre") {
				p.Indented = append(p.Indented, i+1)
			}
			p.Prose += line + "\n"
		}
		last = strings.TrimSpace(line)
	}
	return p
}

// Pages returns every Markdown file of the repository.
func Pages(t testing.TB) (pages []Page) {
	t.Helper()
	err := fs.WalkDir(os.DirFS(lab.Root(t)), ".", func(name string, d fs.DirEntry, err error) error {
		switch {
		case err != nil:
			return err
		case d.IsDir() && slices.Contains([]string{".git", "bin", "dist", "node_modules"}, d.Name()):
			return fs.SkipDir
		case path.Ext(name) != ".md":
			return nil
		}

		text, err := os.ReadFile(filepath.Join(lab.Root(t), name))
		p := Parse(name, string(text))
		if slices.Contains(GeneratedPages, name) {
			p.Blocks, p.Indented = nil, nil
		}
		pages = append(pages, p)
		return err
	})
	if err != nil || len(pages) < 25 {
		t.Fatalf("found %d pages, error %v; want at least 25", len(pages), err)
	}
	return pages
}

// Blocks returns every code block with the given label. It fails the test if there are none.
func Blocks(t testing.TB, label string) (blocks []Block) {
	t.Helper()
	for _, p := range Pages(t) {
		for _, b := range p.Blocks {
			if b.Label == label {
				blocks = append(blocks, b)
			}
		}
	}
	if len(blocks) == 0 {
		t.Fatalf("no page has a block %q", label)
	}
	return blocks
}

// FirstBlock returns a page's first code block with the given label.
func FirstBlock(t testing.TB, page, label string) Block {
	t.Helper()
	blocks := Blocks(t, label)
	i := slices.IndexFunc(blocks, func(b Block) bool { return b.Page == page })
	if i < 0 {
		t.Fatalf("%s has no block %q", page, label)
	}
	return blocks[i]
}

var shellWord = regexp.MustCompile(`#.*|\n|&&|\|\|?|;|(?:'[^']*'|"[^"]*"|\$\([^)]*\)|[^\s'";|&])+`)

// ShellCommands splits a script into commands and words, without comments, quotes, sudo and variables.
func ShellCommands(script string) (commands [][]string) {
	var words []string
	for _, word := range shellWord.FindAllString(strings.ReplaceAll(script, "\\\n", " ")+"\n", -1) {
		switch {
		case word[0] == '#', words == nil && (word == "sudo" || strings.Contains(word, "=")):
		case !slices.Contains([]string{"\n", "&&", "||", "|", ";"}, word):
			words = append(words, regexp.MustCompile(`'([^']*)'|"([^"]*)"`).ReplaceAllString(word, "$1$2"))
		case words != nil:
			commands, words = append(commands, words), nil
		}
	}
	return commands
}
