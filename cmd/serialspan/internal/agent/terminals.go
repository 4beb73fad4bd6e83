package agent

import "github.com/serialspan/serialspan/bridge/attach"

// terminalsFile has the attach.Memory: the rules' line settings and the links of PTY attachments.
const terminalsFile = "terminals.json"

// openTerminals reads what the last agent knew of its PTYs.
func (a *Agent) openTerminals() attach.Memory {
	a.terminals = openState[attach.Memory](a.store.Dir(), terminalsFile, "PTYs show 115200n81 until their devices are found", a.log)
	return a.terminals.get()
}

func (a *Agent) keepTerminals(m attach.Memory) {
	a.terminals.set(func(attach.Memory) (attach.Memory, bool) { return m, true })
}
