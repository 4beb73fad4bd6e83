package plugin

import (
	"encoding/json"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"github.com/serialspan/serialspan/cmd/serialspan-kube/internal/serialdevice"
	"github.com/serialspan/serialspan/mesh/identity"
)

// The files of the Container Device Interface. They tell the container runtime what a device adds to a
// container. This program also reads its own files at its start, to know which pods have devices. A
// restart of the machine removes the files, and the pods too.
type (
	cdiFile struct {
		Version string      `json:"cdiVersion"`
		Kind    string      `json:"kind"`
		Devices []cdiDevice `json:"devices"`
	}
	cdiDevice struct {
		Name        string            `json:"name"`
		Annotations map[string]string `json:"annotations"`
		Edits       cdiEdits          `json:"containerEdits"`
	}
	cdiEdits struct {
		Mounts []cdiMount `json:"mounts"`
	}
	cdiMount struct {
		Host      string   `json:"hostPath"`
		Container string   `json:"containerPath"`
		Options   []string `json:"options"`
	}
)

const (
	cdiKind = serialdevice.Domain + "/device"
	// terminalKey is the annotation that has a terminal.
	terminalKey = serialdevice.Domain + "/terminal"
	// inContainer is the folder of the devices inside of a container.
	inContainer = "/dev/serialspan"
)

// cdiPath returns the path of a claim's file.
func (p *Plugin) cdiPath(claim string) string {
	return filepath.Join(p.CDI, serialdevice.Domain+"-"+claim+".json")
}

// cdiName returns the name of a device in the files. It has to be different for each claim, since
// container runtimes cache what they read.
func cdiName(claim, device string) string { return claim + "-" + device }

// writeCDI writes the file with the devices of a claim. Each device mounts the whole folder of the pod,
// since they share a path, and a later mount hides an earlier one.
func (p *Plugin) writeCDI(claim string, devices []claimed) error {
	file := cdiFile{Version: "0.6.0", Kind: cdiKind, Devices: []cdiDevice{}}
	for _, d := range devices {
		terminal, err := json.Marshal(d.terminal)
		if err != nil {
			return err
		}
		file.Devices = append(file.Devices, cdiDevice{
			Name: cdiName(claim, d.terminal.Device), Annotations: map[string]string{terminalKey: string(terminal)},
			Edits: cdiEdits{Mounts: []cdiMount{{
				Host: filepath.Dir(d.terminal.PTY.Link), Container: inContainer,
				// rslave: the container also sees terminals that are mounted later.
				// bind after rbind: the mount is still recursive. But for a pod with hostUsers: false, CDI
				// maps the IDs as the last of the two says, and Linux cannot map those of a devpts.
				Options: []string{"rbind", "bind", "rslave", "ro", "nosuid", "noexec"},
			}}},
		})
	}
	text, err := json.Marshal(file)
	if err != nil {
		return err
	}
	return identity.ReplaceFile(p.cdiPath(claim), text)
}

// readCDI returns the terminals in a file that writeCDI wrote.
func readCDI(path string) ([]terminal, error) {
	text, err := os.ReadFile(path)
	if err != nil {
		return nil, err
	}
	var file cdiFile
	if err := json.Unmarshal(text, &file); err != nil {
		return nil, fmt.Errorf("read %s: %w", path, err)
	}
	all := make([]terminal, len(file.Devices))
	for i, d := range file.Devices {
		if err := json.Unmarshal([]byte(d.Annotations[terminalKey]), &all[i]); err != nil {
			return nil, fmt.Errorf("read %s: terminal of %s: %w", path, d.Name, err)
		}
	}
	return all, nil
}

// givenOut returns the terminals of all claims.
func (p *Plugin) givenOut() (all []terminal, err error) {
	entries, err := fs.ReadDir(os.DirFS(p.CDI), ".")
	if err != nil {
		return nil, err
	}
	for _, e := range entries {
		if !strings.HasPrefix(e.Name(), serialdevice.Domain+"-") || filepath.Ext(e.Name()) != ".json" {
			continue
		}
		terminals, err := readCDI(filepath.Join(p.CDI, e.Name()))
		if err != nil {
			p.Log.Warn("discarding a claim from an earlier run", "err", err)
			continue
		}
		all = append(all, terminals...)
	}
	return all, nil
}
