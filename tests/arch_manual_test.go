package tests

import (
	"encoding/json"
	"errors"
	"fmt"
	"go/doc/comment"
	"go/parser"
	"go/token"
	"io"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"go.yaml.in/yaml/v3"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/configs"
	"github.com/serialspan/serialspan/configs/profiles"
	"github.com/serialspan/serialspan/mesh/identity"
)

// generatedPages have tests of their own, which compare them with their source. Here only their
// links are checked.
var generatedPages = []string{"configs/REFERENCE.md", "configs/profiles/TABLE.md", "docs/reference/cli.md", "docs/reference/control-api.md"}

// blockChecks has a check for each label of a code fence. A block with any other label fails. So do
// indented blocks, which have no label.
var blockChecks = map[string]func(t *testing.T, b manualBlock) error{
	"sh":              checkShell, // and TestArchManualCommands, TestManualByTools
	"console":         checkTranscript,
	"text":            checkOutput,
	"go":              checkGo,
	"python":          checkScriptPage,
	"nginx":           checkNginx, // and TestZWaveThroughHTTPS
	"yaml config":     func(t *testing.T, b manualBlock) error { return loadConfig(t, b.text) },
	"yaml values":     checkValues, // and TestManualByTools
	"yaml profiles":   checkProfiles,
	"yaml app":        checkAppOptions,
	"yaml compose":    hasKeys("services"),
	"yaml prometheus": hasKeys("scrape_configs"),     // and TestManualByTools
	"yaml kubernetes": hasKeys("apiVersion", "kind"), // and TestManual of cmd/serialspan-kube
	"yaml container":  hasKeys("resources"),          // the same
	"yaml gitops":     hasKeys("apiVersion", "kind"), // and TestManifestOfGitOps
	"yaml evcc":       hasKeys("meters"),             // and TestRecipes
	"yaml hass":       hasKeys("modbus"),             // the same
	"yaml talos":      hasKeys("kind", "machine", "cluster"),
}

// manualPage is a Markdown file of the repository.
type manualPage struct {
	path     string // from the repository's root
	prose    string // without the fenced blocks
	blocks   []manualBlock
	indented []int // lines of code blocks without a fence
}

// manualBlock is a fenced code block. where is "page:line".
type manualBlock struct{ page, where, label, text string }

var (
	fenceLine  = regexp.MustCompile("^([ >]*)(```+|~~~+)(.*)$")
	inlineCode = regexp.MustCompile("`([^`]+)`")
	linkTarget = regexp.MustCompile(`(?:\]\(|<img src=")([^)\s"]+)[^)>]*[)>]|(?m)^\[[^\]]+\]: +(\S+)`)
)

func parsePage(name, text string) manualPage {
	p, fence, indent, last := manualPage{path: name}, "", "", ""
	for i, line := range strings.Split(text, "\n") {
		m := fenceLine.FindStringSubmatch(line)
		switch {
		case fence == "" && m != nil:
			indent, fence = m[1], m[2]
			p.blocks = append(p.blocks, manualBlock{page: name, where: fmt.Sprintf("%s:%d", name, i+1), label: strings.TrimSpace(m[3])})
		case m != nil && m[2] == fence && m[3] == "":
			fence = ""
		case fence != "":
			p.blocks[len(p.blocks)-1].text += strings.TrimPrefix(line, indent) + "\n"
		default:
			isIndented := strings.HasPrefix(line, "    ") || strings.HasPrefix(line, "\t")
			if isIndented && (last == "" || last[0] == '#') || strings.Contains(line, "<pre") {
				p.indented = append(p.indented, i+1)
			}
			p.prose += line + "\n"
		}
		last = strings.TrimSpace(line)
	}
	return p
}

// manualPages returns every Markdown file of the repository.
func manualPages(t *testing.T) (pages []manualPage) {
	t.Helper()
	err := fs.WalkDir(os.DirFS(".."), ".", func(name string, d fs.DirEntry, err error) error {
		switch {
		case err != nil:
			return err
		case d.IsDir() && slices.Contains([]string{".git", "bin", "dist", "node_modules"}, d.Name()):
			return fs.SkipDir
		case path.Ext(name) != ".md":
			return nil
		}
		text, err := os.ReadFile(filepath.Join("..", name))
		p := parsePage(name, string(text))
		if slices.Contains(generatedPages, name) {
			p.blocks, p.indented = nil, nil
		}
		pages = append(pages, p)
		return err
	})
	if err != nil || len(pages) < 25 {
		t.Fatalf("found %d pages: %v", len(pages), err)
	}
	return pages
}

// manualBlocks returns the blocks of all pages that have the label.
func manualBlocks(t *testing.T, label string) (blocks []manualBlock) {
	t.Helper()
	for _, p := range manualPages(t) {
		for _, b := range p.blocks {
			if b.label == label {
				blocks = append(blocks, b)
			}
		}
	}
	if len(blocks) == 0 {
		t.Fatalf("no page has a block %q", label)
	}
	return blocks
}

// TestArchManualBlocks: each code block of each page passes the check of its label.
func TestArchManualBlocks(t *testing.T) {
	for _, p := range manualPages(t) {
		for _, err := range p.blockErrors(t) {
			t.Error(err)
		}
	}
}

func (p manualPage) blockErrors(t *testing.T) (errs []error) {
	for _, line := range p.indented {
		errs = append(errs, fmt.Errorf("%s:%d: a code block without a fence escapes the checks", p.path, line))
	}
	for _, b := range p.blocks {
		if check, ok := blockChecks[b.label]; !ok {
			errs = append(errs, fmt.Errorf("%s: nothing checks a block %q; take a label of blockChecks, or add one", b.where, b.label))
		} else if err := check(t, b); err != nil {
			errs = append(errs, fmt.Errorf("%s: %w", b.where, err))
		}
	}
	return errs
}

// checkTranscript: TestReadme types and compares the transcripts of one page. The README's is an excerpt of them.
// TestRecipes and TestRepairs do so for their pages.
func checkTranscript(t *testing.T, b manualBlock) error {
	if b.page == recipesPage || b.page == repairsPage {
		return nil
	}
	if b.page != "docs/getting-started.md" && b.page != "README.md" {
		return errors.New("TestReadme runs only the transcripts of docs/getting-started.md")
	}
	text, err := os.ReadFile("../docs/getting-started.md")
	if err != nil {
		t.Fatal(err)
	}
	rest := string(text)
	for line := range strings.Lines(b.text) { // the README has some of that page's lines, in their order
		var found bool
		if _, rest, found = strings.Cut(rest, line); !found {
			return fmt.Errorf("docs/getting-started.md lacks the line %q at this place", line)
		}
	}
	return nil
}

// checkScriptPage: TestManualByTools runs the script of one page.
func checkScriptPage(_ *testing.T, b manualBlock) error {
	if b.page != "docs/reference/capture-format.md" {
		return errors.New("TestManualByTools runs only the script of docs/reference/capture-format.md")
	}
	return nil
}

// checkOutput: a text block has neither commands nor configuration.
func checkOutput(_ *testing.T, b manualBlock) error {
	for line := range strings.Lines(b.text) {
		first, _, _ := strings.Cut(line, " ")
		if slices.Contains(otherPrograms, first) || slices.Contains([]string{"$", "sudo", "serialspan", "make"}, first) {
			return fmt.Errorf("%q is a command; label the block sh", line)
		}
	}
	if documents, err := yamlDocuments(b.text); err == nil && len(documents) > 0 {
		return errors.New("the block is YAML; label it so")
	}
	return nil
}

// checkGo parses a file, or the statements of a function.
func checkGo(_ *testing.T, b manualBlock) error {
	source := b.text
	if !strings.HasPrefix(source, "package ") {
		source = "package p\nfunc _() {\n" + source + "}"
	}
	_, err := parser.ParseFile(token.NewFileSet(), b.page, source, 0)
	return err
}

func yamlDocuments(text string) (documents []map[string]any, err error) {
	for decoder := yaml.NewDecoder(strings.NewReader(text)); ; {
		var document map[string]any
		if err := decoder.Decode(&document); errors.Is(err, io.EOF) {
			return documents, nil
		} else if err != nil {
			return nil, err
		}
		documents = append(documents, document)
	}
}

// hasKeys returns a check that each YAML document has one of the keys at its top. So a
// configuration of SerialSpan can't pass under another label.
func hasKeys(keys ...string) func(*testing.T, manualBlock) error {
	return func(_ *testing.T, b manualBlock) error {
		documents, err := yamlDocuments(b.text)
		for _, document := range documents {
			if !slices.ContainsFunc(keys, func(key string) bool { return document[key] != nil }) {
				return fmt.Errorf("a document has none of the keys %v", keys)
			}
		}
		return err
	}
}

// loadConfig loads a configuration as the agent does. Each placeholder NAME-NODEID gets a NodeID.
func loadConfig(t *testing.T, text string, settings ...configs.Setting) error {
	text = regexp.MustCompile(`[A-Z]+-NODEID`).ReplaceAllStringFunc(text, func(name string) string {
		var id identity.NodeID
		copy(id[:], name)
		return id.String()
	})
	file := filepath.Join(t.TempDir(), "serialspan.yaml")
	if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
		return err
	}
	_, err := configs.Load(file, settings...)
	return err
}

func checkProfiles(_ *testing.T, b manualBlock) error {
	_, err := profiles.Parse(b.where, []byte(b.text))
	return err
}

// checkValues loads the agents' configuration of a chart's values.
func checkValues(t *testing.T, b manualBlock) error {
	var values struct {
		Agent struct{ Config map[string]any }
	}
	if err := errors.Join(hasKeys("agent", "websocket")(t, b), yaml.Unmarshal([]byte(b.text), &values)); err != nil {
		return err
	}
	text, err := yaml.Marshal(values.Agent.Config)
	return errors.Join(err, loadConfig(t, string(text)))
}

// checkAppOptions: the app of Home Assistant has each option, and the agent takes its value.
func checkAppOptions(t *testing.T, b manualBlock) error {
	var app struct{ Schema map[string]any }
	var options map[string]any
	text, err := os.ReadFile("../deploy/home-assistant/serialspan/config.yaml")
	if err := errors.Join(err, yaml.Unmarshal(text, &app), yaml.Unmarshal([]byte(b.text), &options)); err != nil {
		return err
	}
	for key, schema := range app.Schema { // a block with the secret is a whole file, which needs each option without "?"
		if word, _ := schema.(string); options["secret"] != nil && options[key] == nil && !strings.HasSuffix(word, "?") {
			return fmt.Errorf("the Supervisor misses the option %s", key)
		}
	}
	var settings []configs.Setting
	for key, value := range options {
		text, err := json.Marshal(value)
		if err != nil || app.Schema[key] == nil {
			return errors.Join(err, fmt.Errorf("the app has no option %s", key))
		}
		if word, ok := value.(string); ok {
			text = []byte(word)
		}
		if items, ok := app.Schema[key].([]any); ok {
			if unknown := unknownKeys(value, items[0]); len(unknown) > 0 {
				return fmt.Errorf("the Supervisor drops %v of %s", unknown, key)
			}
		}
		if key != "secret" {
			settings = append(settings, configs.Setting{Source: "option " + key, Key: strings.Replace(key, "_", ".", 1), Value: string(text)})
		}
	}
	return loadConfig(t, "{}", settings...)
}

// TestArchManualLinks: each link into the repository leads to a file, and to a heading of it. The
// index links each other page below docs.
func TestArchManualLinks(t *testing.T) {
	const indexPage = "docs/README.md"
	pages := manualPages(t)
	at := slices.IndexFunc(pages, func(p manualPage) bool { return p.path == indexPage })
	if at < 0 {
		t.Fatalf("%s is missing", indexPage)
	}
	index := pages[at]
	for _, p := range pages {
		for _, link := range p.brokenLinks(pages) {
			t.Errorf("%s: the link to %s leads nowhere", p.path, link)
		}
		name, isInDocs := strings.CutPrefix(p.path, "docs/")
		if isInDocs && p.path != indexPage && !strings.Contains(index.prose, "]("+name+")") {
			t.Errorf("%s does not link %s", indexPage, p.path)
		}
	}
}

func (p manualPage) brokenLinks(pages []manualPage) (broken []string) {
	for _, m := range linkTarget.FindAllStringSubmatch(inlineCode.ReplaceAllString(p.prose, "code"), -1) {
		link := m[1] + m[2]
		inside, isOurs := strings.CutPrefix(link, "https://github.com/serialspan/serialspan/blob/main/")
		file, anchor, _ := strings.Cut(inside, "#")
		switch {
		case isOurs:
		case strings.Contains(link, ":"):
			continue
		case file == "":
			file = p.path
		default:
			file = path.Join(path.Dir(p.path), file)
		}
		_, err := fs.Stat(os.DirFS(".."), file)
		hasAnchor := func(target manualPage) bool { return target.path == file && slices.Contains(target.anchors(), anchor) }
		if err != nil || anchor != "" && !slices.ContainsFunc(pages, hasAnchor) {
			broken = append(broken, link)
		}
	}
	return broken
}

// anchors returns those that GitHub makes of the headings.
func (p manualPage) anchors() (anchors []string) {
	punctuation := regexp.MustCompile(`[^\pL\pN _-]`)
	for _, m := range regexp.MustCompile(`(?m)^#+ (.*)$`).FindAllStringSubmatch(p.prose, -1) {
		anchors = append(anchors, strings.ReplaceAll(punctuation.ReplaceAllString(strings.ToLower(m[1]), ""), " ", "-"))
	}
	return anchors
}

// TestArchManualControlAPI compares the page on the control API with the package comment and the
// error codes of bridge/client.
func TestArchManualControlAPI(t *testing.T) {
	const page, command = "../docs/reference/control-api.md", "go test ./tests -run TestArchManualControlAPI -update"
	source, err := parser.ParseFile(token.NewFileSet(), "../bridge/client/doc.go", nil, parser.ParseComments)
	if err != nil {
		t.Fatal(err)
	}
	_, api, ok := strings.Cut(source.Doc.Text(), "\n# ")
	if !ok {
		t.Fatal("the package comment of bridge/client has no heading")
	}
	printer := comment.Printer{HeadingLevel: 2, HeadingID: func(*comment.Heading) string { return "" }}
	want := "# Control API\n\n<!-- Made from bridge/client by \"" + command + "\"; do not edit. -->\n\n" +
		"The agent serves this API at `control.socket`, by default `/run/serialspan/agent.sock`. The capitalised names are types of\n" +
		"[bridge/client](../../bridge/client); `go doc` shows their JSON keys.\n\n" +
		string(printer.Markdown(new(comment.Parser).Parse("# "+api))) +
		"\n## Error codes\n\n| code | HTTP status | exit code of a command |\n|---|---|---|\n"
	// A number after the last code has the word of Failed.
	for code := client.Failed; code == client.Failed || code.String() != client.Failed.String(); code++ {
		want += fmt.Sprintf("| `%s` | %d | %d |\n", code.String(), code.HTTPStatus(), code.ExitCode())
	}
	if *update {
		if err := os.WriteFile(page, []byte(want), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	if have, err := os.ReadFile(page); err != nil || string(have) != want {
		t.Errorf("%s is not current (%v); run: %s", page, err, command)
	}
}

func TestArchManualBite(t *testing.T) {
	for name, text := range map[string]string{
		"indented":          "Type:\n\n    serialspan status\n",
		"no label":          "```\nserialspan status\n```\n",
		"plain yaml":        "~~~yaml\nlog: {level: info}\n~~~\n",
		"in a list":         "1. Write:\n\n   ```yaml config\n   log: {level: loud}\n   ```\n",
		"unknown key":       "```yaml config\nhttp: {port: 1}\n```\n",
		"values":            "```yaml values\nagent: {config: {device: {}}}\n```\n",
		"app":               "```yaml app\nlog_format: json\n```\n",
		"another label":     "```yaml talos\nlog: {level: loud}\n```\n",
		"command as text":   "```text\nserialspan status\n```\n",
		"YAML as text":      "```text\nlog: {level: loud}\n```\n",
		"transcript":        "```console\nshed$ serialspan status\n```\n",
		"unknown program":   "```sh\nserialspam status\n```\n",
		"after a pipe":      "```sh\nmake build | serialspam\n```\n",
		"unknown target":    "```sh\nmake nothing\n```\n",
		"missing file":      "```sh\nkubectl apply --filename deploy/nothing.yaml\n```\n",
		"unbalanced quotes": "```sh\nkubectl patch -p '{\n```\n",
	} {
		if errs := parsePage("docs/new.md", text).blockErrors(t); len(errs) != 1 {
			t.Errorf("%s: errors %v, want one", name, errs)
		}
	}
	p := parsePage("docs/pty.md", "# A `b`, c\n[1](#a-b-c) [2](#d) [3](../Makefile) [4](none.md) [5](https://example.net/none)\n")
	if broken := p.brokenLinks([]manualPage{p}); !slices.Equal(broken, []string{"#d", "none.md"}) {
		t.Errorf("broken are %q", broken)
	}
}
