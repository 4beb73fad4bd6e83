package cable

// Walk calls play for each burst of a history, and play must pass the burst to Do. Walk inserts the steps needed
// to start the program, and to reopen its port after it was closed or hung up.
func (m *Model) Walk(h History, play func(Burst)) {
	m.isShared = h.Has("other")
	step := func(text string) {
		for _, b := range NewHistory(text) {
			if reopens(b) && (m.locked || m.mayKeepState()) { // without a pause, the result of the open is unpredictable
				play(b[:1])
				b = b[1:]
			}
			if b[0].Verb == "open" && !m.running {
				play(Burst{{Verb: "start"}})
			}
			if b[0].Verb == "open" && m.isLate && len(b) > 1 { // this open may need retries
				play(b[:1])
				b = b[1:]
			}
			play(b)
		}
	}

	for _, b := range h {
		if m.opens == 0 && needsPort(b) {
			step("open; write Y")
		}
		if first := b[0].Verb; (first == "exit" && !m.running) || ((first == "read" || first == "poll") && len(m.input) == 0) {
			continue
		}
		if step(b.String()); m.hungUp {
			step("write X")
			for range m.opens {
				step("close")
			}
		}
	}
}

func needsPort(b Burst) bool {
	first := b[0].Verb
	return first == "say" || first == "blackout" || (first != "open" && first != "exit" && len(b.Calls()) > 0)
}
