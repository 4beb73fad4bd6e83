package arch

import (
	"encoding/json"
	"errors"
	"fmt"
	"go/doc/comment"
	"go/parser"
	"go/token"
	"io/fs"
	"os"
	"path"
	"regexp"
	"slices"
	"strings"
	"testing"

	"go.yaml.in/yaml/v3"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/configs"
	"github.com/serialspan/serialspan/configs/profiles"
	"github.com/serialspan/serialspan/tests/internal/manual"
)

// blockChecks maps each code fence label to its check. Unknown labels and indented code blocks are errors.
var blockChecks = map[string]func(t *testing.T, b manual.Block) error{
	"sh":              checkShell, // also checked by TestArchManualCommands and TestManualByTools
	"sh job":          checkJobPage,
	"console":         checkTranscript,
	"text":            checkOutput,
	"go":              checkGo,
	"python":          onlyOn(manual.CapturePage, manual.MetersPage, manual.ModbusPage), // run by TestManualByTools and the recipes' tests
	"nginx":           onlyOn(manual.HTTPSPage, manual.WebUIPage),                       // also checked by TestZWaveThroughHTTPS and TestPageBehindProxy
	"caddyfile":       onlyOn(manual.WebUIPage),                                         // also checked by TestPageBehindProxy
	"yaml config":     func(t *testing.T, b manual.Block) error { return manual.LoadConfig(t, b.Text) },
	"yaml values":     manual.CheckValues, // also checked by TestManualByTools
	"yaml profiles":   checkProfiles,
	"yaml app":        checkAppOptions,
	"yaml compose":    manual.HasKeys("services"),
	"yaml prometheus": manual.HasKeys("scrape_configs"),     // also checked by TestManualByTools
	"yaml kubernetes": manual.HasKeys("apiVersion", "kind"), // also checked by TestManual in cmd/serialspan-kube
	"yaml container":  manual.HasKeys("resources"),          // also checked by TestManual in cmd/serialspan-kube
	"yaml gitops":     manual.HasKeys("apiVersion", "kind"), // also checked by TestManifestOfGitOps
	"yaml esphome":    manual.HasKeys("serial_proxy"),       // also checked by TestProxyManual
	"yaml evcc":       manual.HasKeys("meters"),             // also checked by TestRecipes
	"yaml hass":       manual.HasKeys("modbus"),             // also checked by TestRecipes
	"yaml talos":      manual.HasKeys("kind", "machine", "cluster"),
}

var (
	inlineCode = regexp.MustCompile("`([^`]+)`")
	linkTarget = regexp.MustCompile(`(?:\]\(|<img src=")([^)\s"]+)[^)>]*[)>]|(?m)^\[[^\]]+\]: +(\S+)`)
)

// Every code block in the manual must pass the check for its label.
func TestArchManualBlocks(t *testing.T) {
	for _, p := range manual.Pages(t) {
		for _, err := range blockErrors(t, p) {
			t.Error(err)
		}
	}
}

func blockErrors(t *testing.T, p manual.Page) (errs []error) {
	for _, line := range p.Indented {
		errs = append(errs, fmt.Errorf("%s:%d: a code block without a fence escapes the checks", p.Path, line))
	}
	for _, b := range p.Blocks {
		if check, ok := blockChecks[b.Label]; !ok {
			errs = append(errs, fmt.Errorf("%s: nothing checks a block %q; take a label of blockChecks, or add one", b.Where, b.Label))
		} else if err := check(t, b); err != nil {
			errs = append(errs, fmt.Errorf("%s: %w", b.Where, err))
		}
	}
	return errs
}

// checkTranscript checks that a transcript is on a page that a test replays, such as TestReadme, TestRecipes or
// TestRepairs. The README's transcript must be an excerpt from docs/getting-started.md.
func checkTranscript(t *testing.T, b manual.Block) error {
	if slices.Contains([]string{manual.RepairsPage, manual.ManySitesPage, manual.ClusterPage}, b.Page) {
		return nil
	}
	for _, recipe := range manual.RecipeSections(t) {
		if slices.Contains(manual.RecipePages, b.Page) && strings.Contains(recipe, b.Text) {
			return nil
		}
	}
	if b.Page != "docs/getting-started.md" && b.Page != "README.md" {
		return errors.New("no test runs this transcript; put it into a section of one of manual.RecipePages")
	}

	text, err := os.ReadFile("../../docs/getting-started.md")
	if err != nil {
		t.Fatal(err)
	}
	rest := string(text)
	for line := range strings.Lines(b.Text) { // the lines must appear in the same order
		var found bool
		if _, rest, found = strings.Cut(rest, line); !found {
			return fmt.Errorf("docs/getting-started.md lacks the line %q at this place", line)
		}
	}
	return nil
}

// checkJobPage allows a CI job only on the page where TestRecipes looks for it.
func checkJobPage(_ *testing.T, b manual.Block) error {
	if b.Page != manual.ManySitesPage {
		return errors.New("TestRecipes runs only the job of " + manual.ManySitesPage)
	}
	return nil
}

// checkOutput checks that a text block contains neither commands nor YAML.
func checkOutput(_ *testing.T, b manual.Block) error {
	for line := range strings.Lines(b.Text) {
		first, _, _ := strings.Cut(line, " ")
		if slices.Contains(otherPrograms, first) || slices.Contains([]string{"$", "sudo", "serialspan", "make"}, first) {
			return fmt.Errorf("%q is a command; label the block sh", line)
		}
	}
	if documents, err := manual.YAMLDocuments(b.Text); err == nil && len(documents) > 0 {
		return errors.New("the block is YAML; label it so")
	}
	return nil
}

// checkGo parses a file, or the statements of a function.
func checkGo(_ *testing.T, b manual.Block) error {
	source := b.Text
	if !strings.HasPrefix(source, "package ") {
		source = "package p\nfunc _() {\n" + source + "}"
	}
	_, err := parser.ParseFile(token.NewFileSet(), b.Page, source, 0)
	return err
}

func checkProfiles(_ *testing.T, b manual.Block) error {
	_, err := profiles.Parse(b.Where, []byte(b.Text))
	return err
}

// checkAppOptions checks that each option exists in the Home Assistant app's schema, and that the agent accepts
// its value.
func checkAppOptions(t *testing.T, b manual.Block) error {
	var app struct{ Schema map[string]any }
	var options map[string]any
	text, err := os.ReadFile("../../deploy/home-assistant/serialspan/config.yaml")
	if err := errors.Join(err, yaml.Unmarshal(text, &app), yaml.Unmarshal([]byte(b.Text), &options)); err != nil {
		return err
	}

	for key, schema := range app.Schema { // a block with the secret is a complete file, so it must set all required options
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
			if unknown := manual.UnknownKeys(value, items[0]); len(unknown) > 0 {
				return fmt.Errorf("the Supervisor drops %v of %s", unknown, key)
			}
		}
		if key != "secret" {
			settings = append(settings, configs.Setting{Source: "option " + key, Key: strings.Replace(key, "_", ".", 1), Value: string(text)})
		}
	}

	return manual.LoadConfig(t, "{}", settings...)
}

// Every link within the repository must point to an existing file and heading, and the index must link to every
// other page in docs. No page may link to a pointer page.
func TestArchManualLinks(t *testing.T) {
	const indexPage = "docs/README.md"
	pages := manual.Pages(t)
	at := slices.IndexFunc(pages, func(p manual.Page) bool { return p.Path == indexPage })
	if at < 0 {
		t.Fatalf("%s is missing", indexPage)
	}
	index := pages[at]
	for _, p := range pages {
		for _, link := range brokenLinks(pages, p) {
			t.Errorf("%s: the link to %s leads nowhere", p.Path, link)
		}

		name, isInDocs := strings.CutPrefix(p.Path, "docs/")
		belongsInIndex := isInDocs && p.Path != indexPage
		if belongsInIndex && !strings.Contains(index.Prose, "]("+name+")") {
			t.Errorf("%s does not link %s", indexPage, p.Path)
		}
	}
}

func brokenLinks(pages []manual.Page, p manual.Page) (broken []string) {
	for _, m := range linkTarget.FindAllStringSubmatch(inlineCode.ReplaceAllString(p.Prose, "code"), -1) {
		link := m[1] + m[2]
		inside, isOurs := strings.CutPrefix(link, "https://github.com/serialspan/serialspan/blob/main/")
		file, anchor, _ := strings.Cut(inside, "#")
		switch {
		case isOurs:
		case strings.Contains(link, ":"):
			continue
		case file == "":
			file = p.Path
		default:
			file = path.Join(path.Dir(p.Path), file)
		}

		_, err := fs.Stat(os.DirFS("../.."), file)
		hasAnchor := func(target manual.Page) bool { return target.Path == file && slices.Contains(anchors(target), anchor) }
		if err != nil || anchor != "" && !slices.ContainsFunc(pages, hasAnchor) {
			broken = append(broken, link)
		}
	}
	return broken
}

// anchors returns the anchors that GitHub generates for the page's headings.
func anchors(p manual.Page) (anchors []string) {
	punctuation := regexp.MustCompile(`[^\pL\pN _-]`)
	for _, m := range regexp.MustCompile(`(?m)^#+ (.*)$`).FindAllStringSubmatch(p.Prose, -1) {
		anchors = append(anchors, strings.ReplaceAll(punctuation.ReplaceAllString(strings.ToLower(m[1]), ""), " ", "-"))
	}
	return anchors
}

// TestArchManualControlAPI compares the page on the control API with the package comment and the
// error codes of bridge/client.
func TestArchManualControlAPI(t *testing.T) {
	const page, command = "../../docs/reference/control-api.md", "go test ./tests/arch -run TestArchManualControlAPI -update"
	source, err := parser.ParseFile(token.NewFileSet(), "../../bridge/client/doc.go", nil, parser.ParseComments)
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
	// Unknown codes format as Failed, which ends the loop.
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

func TestArchManualDetectsViolations(t *testing.T) {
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
		if errs := blockErrors(t, manual.Parse("docs/new.md", text)); len(errs) != 1 {
			t.Errorf("%s: errors %v, want one", name, errs)
		}
	}

	p := manual.Parse("docs/programs.md", "# A `b`, c\n[1](#a-b-c) [2](#d) [3](../Makefile) [4](none.md) [5](https://example.net/none)\n")
	if broken := brokenLinks([]manual.Page{p}, p); !slices.Equal(broken, []string{"#d", "none.md"}) {
		t.Errorf("broken links = %q, want #d and none.md", broken)
	}
}

// onlyOn returns a check that allows a label only on the given pages, and only once per page, because the tests
// run no other such blocks.
func onlyOn(pages ...string) func(*testing.T, manual.Block) error {
	return func(t *testing.T, b manual.Block) error {
		if !slices.Contains(pages, b.Page) || manual.FirstBlock(t, b.Page, b.Label) != b {
			return fmt.Errorf("the tests run only the first such block of %q", pages)
		}
		return nil
	}
}
