package ser2net_test

import (
	"flag"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"

	"go.uber.org/goleak"

	"github.com/serialspan/serialspan/configs"
	"github.com/serialspan/serialspan/configs/ser2net"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

var update = flag.Bool("update", false, "write testdata")

func byPath(path string) string { return "{path: " + strconv.Quote(path) + "}" }

// load adds the required node name and secret file to text, and loads it as a configuration.
func load(t testing.TB, text string) (configs.Config, error) {
	t.Helper()
	file := filepath.Join(t.TempDir(), configs.FileName)
	if err := os.WriteFile(file, []byte("node: {name: garage}\ncluster: {secret_file: cluster.secret}\n"+text), 0o600); err != nil {
		t.Fatal(err)
	}
	return configs.Load(file)
}

// Each translated file must match its golden file and load as a valid configuration.
func TestRead(t *testing.T) {
	for _, name := range []string{"version1.yaml", "version2.yaml", "release3.conf"} {
		t.Run(name, func(t *testing.T) {
			data, err := os.ReadFile(filepath.Join("testdata", name))
			if err != nil {
				t.Fatal(err)
			}
			imported, err := ser2net.Read(data, "garage", byPath)
			if err != nil {
				t.Fatal(err)
			}

			have, golden := imported.Document(), filepath.Join("testdata", name+".want")
			if *update {
				if err := os.WriteFile(golden, []byte(have), 0o644); err != nil {
					t.Fatal(err)
				}
			}
			want, err := os.ReadFile(golden)
			if err != nil {
				t.Fatal(err)
			}
			if have != string(want) {
				t.Errorf("translation:\n%s\nwant\n%s", have, want)
			}

			if _, err := load(t, have); err != nil {
				t.Errorf("the translation is not a valid configuration: %v", err)
			}
		})
	}
}

func TestNothingToRead(t *testing.T) {
	for name, text := range map[string]string{
		"empty":            "",
		"something else":   "services: {web: {image: nginx}}\n",
		"no YAML":          "connection: &a\n  - b\n c: [\n",
		"only a list":      "- 1\n- 2\n",
		"a socat command":  "socat pty,link=/dev/ttyVZ,raw tcp:garage:3333\n",
		"comments of 3.5":  "# 3333:raw:0:/dev/ttyACM0:115200\n",
		"unfinished alias": "connection: *a\n",
	} {
		if imported, err := ser2net.Read([]byte(text), "garage", byPath); err == nil {
			t.Errorf("%s: Read = %+v, want an error", name, imported)
		}
	}
}

func TestConfWithCtrlZ(t *testing.T) {
	imported, err := ser2net.Read([]byte("3333:raw:0:/dev/ttyACM0:115200\r\n\x1a"), "garage", byPath)
	if err != nil || !strings.Contains(strings.Join(imported.LeftOut, "\n"), "line 2: it contains a control character; save the file as plain text in UTF-8") {
		t.Errorf("got %+v and %v, want advice to save the file in UTF-8", imported, err)
	}
}

// FuzzRead fuzzes ser2net's YAML format.
func FuzzRead(f *testing.F) {
	f.Add([]byte("connections: {\"a\\nb\": {accepter: \"tcp,1\", connector: \"sdev,/dev/x\\\"y\"}}"))
	f.Add([]byte("default: {name: speed, value: 300e71}\nconnection: &a {accepter: 'tcp,::,1', connector: 'tcp,h,2', options: {remaddr: '::1,0', chardelay-min: 9}}"))
	fuzz(f, "testdata/*.yaml")
}

// FuzzReadConf fuzzes the older ser2net.conf format.
func FuzzReadConf(f *testing.F) {
	f.Add([]byte("DEFAULT:parity:odd\nDEVICE:d:/dev/x\nRS485CONF:r:0:1:1:0\n1:raw:0:d:300,NONE rs485=r remaddr=10.0.0.0/8,0 max-connections=2\n"))
	fuzz(f, "testdata/*.conf")
}

// fuzz checks that every successful translation is a valid configuration.
func fuzz(f *testing.F, pattern string) {
	files, err := filepath.Glob(pattern)
	if err != nil || len(files) == 0 {
		f.Fatalf("Glob(%q) = %v, %v; want at least one file", pattern, files, err)
	}
	for _, file := range files {
		data, err := os.ReadFile(file)
		if err != nil {
			f.Fatal(err)
		}
		f.Add(data)
	}

	f.Fuzz(func(t *testing.T, data []byte) {
		imported, err := ser2net.Read(data, "garage", byPath)
		text := imported.Document()
		if err != nil || len(text) > 1<<20 { // large output may exceed the configuration size limits
			return
		}
		if _, err := load(t, text); err != nil {
			t.Fatalf("the translation is not a valid configuration: %v\n%s", err, text)
		}
	})
}
