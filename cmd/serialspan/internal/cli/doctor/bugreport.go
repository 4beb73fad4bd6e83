package doctor

import (
	"archive/tar"
	"bytes"
	"compress/gzip"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/netip"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"runtime"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/cmd/serialspan/internal/cli/output"
	"github.com/serialspan/serialspan/configs"
	"github.com/serialspan/serialspan/mesh"
	"github.com/serialspan/serialspan/mesh/spelling"
	"github.com/serialspan/serialspan/mesh/system"
)

// logLines is the number of log lines to include in a bug report.
const logLines = "5000"

// BugReport returns a .tar.gz with the state of the agent, the findings, the configuration and the
// log, without secrets and public addresses.
func BugReport(ctx context.Context, c Config) ([]byte, error) { return archive(report(ctx, c)) }

// part is one file in the bug report.
type part struct {
	name string
	data []byte
}

// report collects the files of the bug report. If it cannot get the content of a file, the file contains the
// error instead.
func report(ctx context.Context, c Config) []part {
	ctx, cancel := context.WithTimeout(ctx, 3*doctorTimeout)
	defer cancel()
	agent := c.Agent

	asJSON := func(value any, err error) []byte {
		if err != nil {
			return []byte(err.Error() + "\n")
		}
		data, err := json.MarshalIndent(value, "", "  ")
		if err != nil {
			return []byte(err.Error() + "\n")
		}
		return append(data, '\n')
	}

	file := func(path string, err error) []byte {
		var data []byte
		if err == nil {
			data, err = os.ReadFile(path)
		}
		if err != nil {
			return []byte(err.Error() + "\n")
		}
		return data
	}

	about := []byte("serialspan " + c.Version + "\n")
	if runtime.GOOS == "linux" {
		about = slices.Concat(about, file("/proc/version", nil), file("/etc/os-release", nil))
	}

	configuration, hide := showConfiguration(file(configs.Find(c.File)))
	all := []part{
		{"system.txt", about},
		{"configuration.yaml", []byte(configuration)},
		{"status.json", asJSON(agent.StatusAnswer(ctx))},
		{"ports.json", asJSON(agent.Ports(ctx))},
		{"attachments.json", asJSON(agent.Attachments(ctx))},
		{"sessions.json", asJSON(agent.Sessions(ctx))},
		{"events.json", asJSON(agent.Events(ctx, ""))},
		{"doctor.json", asJSON(Answer{API: client.Version, Findings: diagnose(gatherFacts(ctx, c))}, nil)},
	}

	log, err := serviceLog(ctx, agent.Socket())
	if err != nil {
		log = append(log, err.Error()+"\n"...)
	}
	all = append(all, part{"log.txt", log})

	for i, p := range all {
		all[i].data = []byte(hide(string(p.data)))
	}
	return all
}

// showConfiguration is like configs.HideSecrets, but omits a file that is not UTF-8, because its secrets might not be
// recognised. That includes UTF-16 with a byte order mark: a line that a shell has appended decodes to other characters.
func showConfiguration(data []byte) (shown string, hide func(string) string) {
	text := string(spelling.Text(data))
	if utf8.Valid(data) && !bytes.ContainsRune(data, 0) {
		return configs.HideSecrets(text)
	}

	_, hide = configs.HideSecrets(text + "\n" + strings.ReplaceAll(string(data), "\x00", "")) // the log may quote them
	return "# omitted, because secrets cannot be removed from a file in this encoding; save the file as plain text in UTF-8\n", hide
}

// serviceLog returns the end of the service's log.
func serviceLog(ctx context.Context, socket string) ([]byte, error) {
	if runtime.GOOS == "windows" { // the service limits the size of this file
		return os.ReadFile(filepath.Join(system.ConfigDir(), "serialspan.log"))
	}
	command := []string{"journalctl", "--unit=serialspan", "--lines=" + logLines, "--no-pager", "--output=short-iso-precise"}
	if service, _ := client.FindService(socket); service.Manager == "OpenRC" || service.Manager == "launchd" {
		command = slices.Insert(strings.Fields(service.Log), 1, "-n", logLines)
	}
	return exec.CommandContext(ctx, command[0], command[1:]...).CombinedOutput()
}

// archive removes secrets and public addresses from the parts, and packs them into a .tar.gz.
func archive(parts []part) ([]byte, error) {
	var out bytes.Buffer
	packed := gzip.NewWriter(&out)
	files := tar.NewWriter(packed)
	hide := redactor{addresses: map[netip.Addr]string{}}
	for _, p := range parts {
		data := escape(hide.redact(p.data))
		if err := files.WriteHeader(&tar.Header{Name: "serialspan-bugreport/" + p.name, Mode: 0o600, Size: int64(len(data))}); err != nil {
			return nil, err
		}
		if _, err := files.Write(data); err != nil {
			return nil, err
		}
	}
	if err := errors.Join(files.Close(), packed.Close()); err != nil {
		return nil, err
	}
	return out.Bytes(), nil
}

// escape replaces the characters that a terminal or an editor would interpret with \uXXXX. An example is
// U+202E (right-to-left override) in the name of a stick. Tabs and line ends are kept.
func escape(data []byte) []byte {
	pieces := bytes.Split(bytes.ReplaceAll(data, []byte("\r\n"), []byte("\n")), []byte("\t"))
	for i, piece := range pieces {
		var escaped bytes.Buffer
		_, _ = output.Escaping(&escaped).Write(piece) // a write to a bytes.Buffer cannot fail
		pieces[i] = escaped.Bytes()
	}
	return bytes.Join(pieces, []byte("\t"))
}

var (
	// codes matches cluster secrets, invitation tokens and private identities, even truncated ones.
	codes = regexp.MustCompile(`(?i)ss[pik]1[a-z0-9][a-z0-9-]*|seed\s+[0-9a-f]{16,}`)
	// passwords matches values of keys with names like password, in YAML, JSON and logs. It
	// doesn't match secret_file, which is a path.
	passwords = regexp.MustCompile(`(?i)((?:password|passwd|passphrase|token|psk|secret|private_?key)"?\s*[:=]\s*)("[^"\n]*"|'[^'\n]*'|[^\s,}]+)`)
	// addresses matches everything that could be an IP address.
	addresses = regexp.MustCompile(`[0-9]{1,3}(?:\.[0-9]{1,3}){3}|[0-9a-fA-F]*:[0-9a-fA-F:]*:[0-9a-fA-F:.]*`)
)

// redactor removes secrets, passwords and public IP addresses from text. It replaces each public address with
// the same placeholder wherever it occurs.
type redactor struct{ addresses map[netip.Addr]string }

func (r redactor) redact(data []byte) []byte {
	data = codes.ReplaceAll(data, []byte("(secret)"))
	data = passwords.ReplaceAll(data, []byte("${1}(secret)"))
	return addresses.ReplaceAllFunc(data, func(text []byte) []byte {
		address, err := netip.ParseAddr(string(text))
		if err != nil || !mesh.IsPublic(address) {
			return text
		}
		if r.addresses[address] == "" {
			r.addresses[address] = fmt.Sprintf("(public address %d)", len(r.addresses)+1)
		}
		return []byte(r.addresses[address])
	})
}
