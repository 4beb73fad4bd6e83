package attach

import "syscall"

// newStored returns the attachment's part of Config.Files, without a record.
func (t *attachment) newStored() *storedPTY {
	return &storedPTY{
		store: t.attacher.config.Files, name: keptName(t.spec), log: t.log, constant: record{Device: t.spec.Device, Link: t.spec.Where()},
	}
}

// keep puts the file of a new terminal into the store, with a record.
func (t *attachment) keep(k *storedPTY, file syscall.Conn) {
	var err error
	if k.memory, err = newMemory(); err == nil {
		t.setStored(k)
		t.saveRecord()
		if err = k.store.Keep(k.name, file, k.memory); err == nil {
			return
		}
		t.setStored(nil)
		_ = k.memory.Close()
	}
	t.setUnkept(err)
	t.log.Warn("terminal will not survive a restart of the agent", "err", err)
}
