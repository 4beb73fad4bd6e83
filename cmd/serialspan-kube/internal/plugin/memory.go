package plugin

import (
	"encoding/json"
	"errors"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/serialspan/serialspan/bridge/attach"
	"github.com/serialspan/serialspan/mesh/identity"
)

// memoryPath returns the path of the file that stores the line settings from the devices' rules. A new PTY
// reports these settings until the agent knows its device, for example after the host has restarted. The file
// also says which devices are Z-Wave sticks.
func (p *Plugin) memoryPath() string { return filepath.Join(p.folder(), "terminals.json") }

func (p *Plugin) readMemory() (m attach.Memory) {
	text, err := os.ReadFile(p.memoryPath())
	if err == nil {
		err = json.Unmarshal(text, &m)
	}
	if err != nil {
		if !errors.Is(err, fs.ErrNotExist) {
			p.Log.Warn("cannot read the rules' saved line settings; the agent will send them again", "err", err)
		}
		return attach.Memory{}
	}
	return m
}

func (p *Plugin) writeMemory(m attach.Memory) {
	text, err := json.Marshal(m)
	if err == nil {
		err = identity.ReplaceFile(p.memoryPath(), text)
	}
	if err != nil {
		p.Log.Warn("cannot save the rules' line settings; the agent will send them again after a restart", "err", err)
	}
}
