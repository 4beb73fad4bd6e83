package doctor

// checkStateDir returns a hint if the state directory does not survive a reboot.
func checkStateDir(p facts) []Finding {
	if p.volatileDir == "" {
		return nil
	}
	return []Finding{{
		What: "state directory", Evidence: p.volatileDir + " is in memory (tmpfs), so this host loses its identity, device names and remembered restrictions at every boot",
		Do: "stop the agent, move the directory to persistent storage, and set node.state_dir", Hint: true,
	}}
}
