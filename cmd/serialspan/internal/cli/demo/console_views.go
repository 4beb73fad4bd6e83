package demo

import (
	"fmt"
	"math"
	"strings"
)

// Control sequences of ECMA-48 and xterm.
const (
	plain      = "\x1b[0m"
	bold       = "\x1b[1m"
	italic     = "\x1b[3m"
	underlined = "\x1b[4m"
	inverse    = "\x1b[7m"
	red        = "\x1b[31m"
	green      = "\x1b[32m"
	yellow     = "\x1b[33m"
	blue       = "\x1b[34m"

	eraseToEnd      = "\x1b[K"
	cursorHome      = "\x1b[H"
	clearScreen     = cursorHome + "\x1b[2J"
	enterFullScreen = "\x1b[?1049h\x1b[?25l" + clearScreen // the alternate screen, without a cursor
	leaveFullScreen = "\x1b[?25h\x1b[?1049l"
)

func colourChart() string {
	var palette, gradient string
	for i := range 16 {
		palette += fmt.Sprintf("\x1b[48;5;%dm    ", i)
	}
	for i := range 64 {
		gradient += fmt.Sprintf("\x1b[48;2;%d;%d;%dm ", 4*i, 160, 255-4*i)
	}

	styles := strings.Join([]string{bold + "bold", italic + "italic", underlined + "underlined", inverse + "inverse"}, plain+" ")
	return strings.Join([]string{palette, gradient, styles, ""}, plain+"\r\n")
}

const chartSeconds = 60

var routerInterfaces = []string{"wan", "lan1", "lan2", "wifi"}

// topView is the console's full-screen view. It shows made-up traffic, with a chart for the selected interface.
type topView struct {
	seconds  int // since the view was opened
	selected int // index into routerInterfaces
}

func (v *topView) press(k key) {
	switch k {
	case keyUp:
		v.selected = max(v.selected-1, 0)
	case keyDown:
		v.selected = min(v.selected+1, len(routerInterfaces)-1)
	}
}

// draw repaints every row, so that a viewer who joins late sees the whole view.
func (v *topView) draw() string {
	rows := []string{inverse + fmt.Sprintf(" %-67s%8d s ", "router: simulated traffic", v.seconds), ""}
	for i := range routerInterfaces {
		rows = append(rows, v.interfaceRow(i))
	}

	rows = append(rows, "", " "+bold+routerInterfaces[v.selected]+" in the last minute", "")
	for level := 100; level > 0; level -= 10 {
		rows = append(rows, v.chartRow(level))
	}

	rows = append(rows, "", " Up and Down select an interface. Press q to quit.", "")
	return cursorHome + strings.Join(rows, plain+eraseToEnd+"\r\n")
}

func (v *topView) interfaceRow(index int) string {
	name := fmt.Sprintf(" %-5s", routerInterfaces[index])
	if index == v.selected {
		name = inverse + name + plain
	}
	rate := simulatedRate(index, v.seconds)
	return fmt.Sprintf("%s [%s%-50s%s] %2d Mbit/s", name, colourOfRate(rate), strings.Repeat("|", rate/2), plain, rate)
}

func (v *topView) chartRow(level int) string {
	cells := []byte(strings.Repeat(" ", chartSeconds))
	for age := range chartSeconds {
		if simulatedRate(v.selected, v.seconds-age) >= level {
			cells[chartSeconds-1-age] = '#'
		}
	}
	return fmt.Sprintf("%5d   %s%s", level, colourOfRate(level), cells)
}

// simulatedRate returns an interface's traffic at a time, from 5 to 95 Mbit/s.
func simulatedRate(index, second int) int {
	t := float64(second + 11*index)
	return int(50 + 33*math.Sin(t/6) + 12*math.Sin(t/1.7))
}

func colourOfRate(rate int) string {
	switch {
	case rate >= 80:
		return red
	case rate >= 60:
		return yellow
	}
	return green
}
