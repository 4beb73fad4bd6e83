package manual

import (
	"bytes"
	"errors"
	"os/exec"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/serialspan/serialspan/bridge/capture"
	"github.com/serialspan/serialspan/tests/internal/lab"
	"github.com/serialspan/serialspan/tests/internal/manual"
)

// TestManualByTools runs the manual's code blocks through the tools they are written for: Helm, promtool and
// Python. Helm validates values against the chart's schema.
func TestManualByTools(t *testing.T) {
	t.Parallel()
	run := func(t *testing.T, b manual.Block, program string, args ...string) string {
		t.Helper()
		lab.NeedTools(t, program)
		out, err := exec.CommandContext(t.Context(), program, args...).CombinedOutput()
		if err != nil {
			t.Errorf("%s: run %s %s: %v\n%s", b.Where, program, strings.Join(args, " "), err, out)
		}
		return string(out)
	}

	t.Run("helm", func(t *testing.T) {
		template := []string{"template", "serialspan", "../../deploy/helm/serialspan", "--kube-version=1.36.0", "--api-versions=resource.k8s.io/v1"}
		for _, b := range manual.Blocks(t, "yaml values") {
			run(t, b, "helm", append(template, "--values", lab.WriteTemp(t, b.Text))...)
		}

		for _, b := range manual.Blocks(t, "sh") {
			for _, words := range manual.ShellCommands(b.Text) {
				if words[0] != "helm" {
					continue
				}
				run(t, b, "helm", append(words[1:], "--help")...) // parses the flags, and needs no cluster
				args := slices.Clone(template)
				for i, word := range words {
					if word == "--set" {
						args = append(args, word, words[i+1])
					}
				}
				run(t, b, "helm", args...)
			}
		}
	})

	t.Run("promtool", func(t *testing.T) {
		for _, b := range manual.Blocks(t, "yaml prometheus") {
			run(t, b, "promtool", "check", "config", "--syntax-only", lab.WriteTemp(t, b.Text))
		}
	})

	t.Run("python", func(t *testing.T) {
		var file bytes.Buffer
		w, err := capture.NewWriter(&file)
		if err == nil {
			err = errors.Join(
				w.Write(capture.Event{At: time.Second, Kind: capture.ToDevice, Data: []byte{1, 3}}),
				w.Write(capture.Event{At: time.Second, Kind: capture.Note, Text: "skipped"}),
				w.Write(capture.Event{At: 2 * time.Second, Kind: capture.FromDevice, Data: []byte{6}}))
		}
		if err != nil {
			t.Fatal(err)
		}

		b := manual.FirstBlock(t, manual.CapturePage, "python")
		if out := run(t, b, "python3", "-c", b.Text, lab.WriteTemp(t, file.String())); out != "1.0 > 01 03\n2.0 < 06\n" {
			t.Errorf("the script at %s printed %q, want the capture's two data records", b.Where, out)
		}
	})
}
