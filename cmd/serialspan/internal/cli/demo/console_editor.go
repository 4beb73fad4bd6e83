package demo

import (
	"slices"
	"strings"
)

const (
	maxConsoleLine = 64 // with the prompt and the cursor, this fills a row of 80 columns
	maxRecalled    = 50 // number of lines that the editor remembers
)

// lineEditor holds the line at the console's prompt. It accepts only printable ASCII.
type lineEditor struct {
	line     string
	cursor   int      // index into line
	earlier  []string // accepted lines, newest first
	recalled int      // how far the user has gone back in earlier; 0 for a new line
}

// press applies a key, and returns the output that updates the screen.
func (e *lineEditor) press(k key) string {
	switch k {
	case keyLeft:
		e.cursor = max(e.cursor-1, 0)
	case keyRight:
		e.cursor = min(e.cursor+1, len(e.line))
	case keyHome:
		e.cursor = 0
	case keyEnd:
		e.cursor = len(e.line)
	case keyBackspace:
		e.replace(max(e.cursor-1, 0), e.cursor, "")
	case keyDelete:
		e.replace(e.cursor, min(e.cursor+1, len(e.line)), "")
	case keyCtrlU:
		e.replace(0, e.cursor, "")
	case keyUp:
		e.recall(e.recalled + 1)
	case keyDown:
		e.recall(e.recalled - 1)
	case keyTab:
		e.complete()
	default:
		return e.insert(k)
	}
	return e.draw()
}

func (e *lineEditor) insert(k key) string {
	isPrintable := k >= ' ' && k <= '~'
	if !isPrintable || len(e.line) == maxConsoleLine {
		return ""
	}
	e.replace(e.cursor, e.cursor, string(k))
	return e.drawFrom(e.cursor - 1)
}

// replace changes a part of the line, and puts the cursor after it.
func (e *lineEditor) replace(from, to int, text string) {
	e.line = e.line[:from] + text + e.line[to:]
	e.cursor = from + len(text)
}

func (e *lineEditor) recall(back int) {
	if back == 0 {
		e.reset()
	} else if back > 0 && back <= len(e.earlier) {
		e.recalled = back
		e.replace(0, len(e.line), e.earlier[back-1])
	}
}

func (e *lineEditor) complete() {
	matches := slices.DeleteFunc(slices.Clone(consoleCommands), func(command string) bool { return !strings.HasPrefix(command, e.line) })
	if len(matches) == 1 {
		e.replace(0, len(e.line), matches[0]+" ")
	}
}

// accept returns the line, and starts a new one.
func (e *lineEditor) accept() string {
	line := strings.TrimSpace(e.line)
	if line != "" {
		e.earlier = slices.Insert(e.earlier[:min(len(e.earlier), maxRecalled-1)], 0, line)
	}
	e.reset()
	return line
}

func (e *lineEditor) reset() { *e = lineEditor{earlier: e.earlier} }

func (e *lineEditor) draw() string { return "\r" + consolePrompt + eraseToEnd + e.drawFrom(0) }

// drawFrom prints the rest of the line, and moves back to the cursor.
func (e *lineEditor) drawFrom(index int) string {
	return e.line[index:] + strings.Repeat("\b", len(e.line)-e.cursor)
}
