package agent

import (
	"github.com/serialspan/serialspan/bridge/attach"
	"github.com/serialspan/serialspan/cmd/serialspan/internal/agent/statefile"
)

// terminalsFile has the attach.Memory: the rules' line settings and the links of PTY attachments.
const terminalsFile = "terminals.json"

// openTerminals reads what the last agent knew of its PTYs.
func (a *Agent) openTerminals() attach.Memory {
	a.terminals = statefile.Open[attach.Memory](a.store.Dir(), terminalsFile, "PTYs show 115200n81 until their devices are found", a.log)
	return a.terminals.Get()
}

func (a *Agent) keepTerminals(m attach.Memory) {
	a.terminals.Set(func(attach.Memory) (attach.Memory, bool) { return m, true })
}
