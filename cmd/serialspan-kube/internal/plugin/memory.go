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

// memoryPath is the file with the line settings of the devices' rules. A new terminal shows them
// while the agent does not know its device yet, as after a restart of the machine.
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
