package main

import (
	"archive/tar"
	"compress/gzip"
	"errors"
	"io"
	"net/netip"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/serialspan/serialspan/mesh/identity"
)

// unpack returns the files of a report.
func unpack(t *testing.T, path string) map[string]string {
	t.Helper()
	f, err := os.Open(path)
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	packed, err := gzip.NewReader(f)
	if err != nil {
		t.Fatal(err)
	}

	all := map[string]string{}
	for files := tar.NewReader(packed); ; {
		header, err := files.Next()
		if errors.Is(err, io.EOF) {
			return all
		}
		if err != nil {
			t.Fatal(err)
		}
		text, err := io.ReadAll(files)
		if err != nil {
			t.Fatal(err)
		}
		all[filepath.Base(header.Name)] = string(text)
	}
}

// A bug report contains no secrets, even if they appear in comments or labels of the configuration.
func TestBugreport(t *testing.T) {
	socket := serve(t, newAgentWithDevices())
	secret, err := identity.NewSecret()
	if err != nil {
		t.Fatal(err)
	}
	invitation, err := identity.NewInvitation([]netip.AddrPort{netip.MustParseAddrPort("198.51.100.7:51821")})
	if err != nil {
		t.Fatal(err)
	}

	dir := t.TempDir()
	config := "# my secret is " + strings.ToUpper(secret.Text()) + "\n# serialspan join " + invitation.Text() + "\n" +
		"esphome: {key: " + strings.Repeat("k3y+", 10) + "AAA=}\n" +
		"node: {labels: {password: hunter2, wifi_psk: \"open sesame\"}}\n" +
		"cluster: {secret_file: kept.secret, join: [\"8.8.4.4:51821\", \"[2a00:1450::5]:51821\", \"192.168.1.5\"]}\n# again 8.8.4.4\n#\t\u202e\u009b\x1b\r\n"
	if err := os.WriteFile(filepath.Join(dir, "c.yaml"), []byte(config), 0o600); err != nil {
		t.Fatal(err)
	}

	path := filepath.Join(dir, "report.tar.gz")
	args := []string{"bugreport", path, "--config", filepath.Join(dir, "c.yaml"), "--socket", socket}
	if r := command(t, "", args...); r.code != 0 || !strings.Contains(r.out, "wrote "+path) {
		t.Fatalf("bugreport: got %+v, want exit 0 and the path of the report", r)
	}
	if r := command(t, "", args...); r.code != 1 {
		t.Errorf("bugreport to an existing file: got %+v, want exit 1", r)
	}
	if info, err := os.Stat(path); err != nil || info.Mode().Perm() != 0o600 {
		t.Errorf("stat the report: got %v, %v; want mode 0600", info, err)
	}

	files := unpack(t, path)
	for name, want := range map[string]string{
		"system.txt": "serialspan ", "status.json": "garage-zwave", "sessions.json": "garage-zwave", "doctor.json": "findings",
		"attachments.json": "", "ports.json": "", "log.txt": "",
		"configuration.yaml": "secret_file: kept.secret, join: [\"(public address 1):51821\", \"[(public address 2)]:51821\", \"192.168.1.5\"]}\n# again (public address 1)\n#\t\\u202e\\u009b\\u001b\n",
	} {
		if text, ok := files[name]; !ok || !strings.Contains(text, want) {
			t.Errorf("%s lacks %q:\n%s", name, want, text)
		}
	}

	for name, text := range files {
		text = strings.ToLower(text)
		for _, hidden := range []string{secret.Text()[4:20], secret.Text()[60:80], invitation.Text()[4:20], "hunter2", "sesame", "k3y+", "8.8.4.4", "2a00:1450"} {
			if strings.Contains(text, hidden) {
				t.Errorf("%s leaks %q:\n%s", name, hidden, text)
			}
		}
	}
}

// A bug report shows the configuration only if it can find the secrets in it.
func TestBugreportEncodings(t *testing.T) {
	const text = "node: {name: shed, labels: {password: hunter2}}\n"
	socket, littleEndian := serve(t, newAgentWithDevices()), strings.Join(strings.Split(text, ""), "\x00")+"\x00"
	for name, test := range map[string]struct{ content, want string }{
		"UTF-8":                {text + "# Küche\n", "name: shed"},
		"UTF-8 with a BOM":     {"\ufeff" + text, "name: shed"},
		"UTF-16 with a BOM":    {"\xff\xfe" + littleEndian, "# omitted"},
		"UTF-16, then ASCII":   {"\xff\xfe" + "#\x00" + text, "# omitted"},
		"UTF-16 without a BOM": {littleEndian, "# omitted"},
		"Latin-1":              {text + "# K\xfcche\n", "# omitted"},
	} {
		dir := t.TempDir()
		config, path := filepath.Join(dir, "c.yaml"), filepath.Join(dir, "report.tar.gz")
		if err := os.WriteFile(config, []byte(test.content), 0o600); err != nil {
			t.Fatal(err)
		}
		if r := command(t, "", "bugreport", path, "--config", config, "--socket", socket); r.code != 0 {
			t.Fatalf("%s: got %+v, want exit 0", name, r)
		}

		files := unpack(t, path)
		if shown := files["configuration.yaml"]; !strings.Contains(shown, test.want) {
			t.Errorf("%s: the configuration is shown as %q, want %q in it", name, shown, test.want)
		}
		for file, content := range files {
			if strings.Contains(strings.ReplaceAll(content, `\u0000`, ""), "hunter2") {
				t.Errorf("%s: %s leaks the password:\n%s", name, file, content)
			}
		}
	}
}
