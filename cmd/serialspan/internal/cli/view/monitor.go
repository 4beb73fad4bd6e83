package view

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"strconv"

	"github.com/serialspan/serialspan/bridge/capture"
	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/cmd/serialspan/internal/cli/output"
	"github.com/serialspan/serialspan/registry/naming"
)

// ReadAlong calls show for each event of monitor, and closes monitor before it returns. It returns when ctx is
// done, when the device is gone permanently, or when show returns an error. If show returns io.EOF, ReadAlong
// returns nil.
func ReadAlong(ctx context.Context, monitor *client.Monitor, show func(capture.Event) error) error {
	stop := context.AfterFunc(ctx, func() { monitor.Close() })
	defer stop()
	defer monitor.Close()
	for {
		event, err := monitor.Next()
		if err == nil {
			err = show(event)
		}
		switch {
		case err == nil:
		case ctx.Err() != nil, errors.Is(err, io.EOF), errors.Is(err, net.ErrClosed):
			return nil
		default:
			return Reason(monitor.Status().Device, err)
		}
	}
}

// SinceBegin formats the time of an event as seconds since the monitor started.
func SinceBegin(e capture.Event) string { return fmt.Sprintf("%12.6f", e.At.Seconds()) }

// hexRow is the number of bytes in one row of a hex dump.
const hexRow = 16

// Records returns a function that prints a monitor's events in human-readable form. timeOf formats the time of
// an event.
func Records(to io.Writer, hex bool, timeOf func(capture.Event) string) func(capture.Event) error {
	out := bufio.NewWriter(to)
	return func(e capture.Event) error {
		at := timeOf(e)
		sign := map[capture.Kind]string{capture.FromDevice: "<", capture.ToDevice: ">"}[e.Kind]
		switch {
		case sign == "":
			if text := eventText(e); text != "" {
				fmt.Fprintf(out, "%s - %s\n", at, naming.Printable(text))
			}
		case !hex:
			text := strconv.QuoteToASCII(string(e.Data))
			fmt.Fprintf(out, "%s %s %s\n", at, sign, text[1:len(text)-1])
		default:
			for row := e.Data; len(row) > 0; row = row[min(hexRow, len(row)):] {
				part := row[:min(hexRow, len(row))]
				fmt.Fprintf(out, "%s %s %-*s  %s\n", at, sign, 3*hexRow-1, fmt.Sprintf("% x", part), dots(part))
			}
		}

		return out.Flush()
	}
}

// dots returns b as a string, with a dot in place of each byte that is not printable ASCII.
func dots(b []byte) string {
	text := make([]byte, len(b))
	for i, c := range b {
		if c < ' ' || c > '~' {
			c = '.'
		}
		text[i] = c
	}
	return string(text)
}

// eventText describes an event that carries no data. It returns "" for an unknown kind of event.
func eventText(e capture.Event) string {
	switch e.Kind {
	case capture.Line:
		return "line " + e.Text
	case capture.Modem:
		return fmt.Sprintf("modem on: %s; off: %s", output.Dash(e.On.String()), output.Dash((e.Mask &^ e.On).String()))
	case capture.Gap:
		from := map[capture.Kind]string{capture.FromDevice: "from the device", capture.ToDevice: "to the device"}[e.Direction]
		switch {
		case e.Unknown && e.Lost == 0:
			return "gap in data " + from + ": size unknown"
		case e.Unknown:
			return fmt.Sprintf("gap in data %s: at least %s", from, output.Size(e.Lost))
		}
		return fmt.Sprintf("gap in data %s: %s", from, output.Size(e.Lost))
	case capture.Purge:
		purged := [...]string{"nothing", "data from the device", "data to the device", "data in both directions"}
		return "purged " + purged[e.Bits&3]
	case capture.Port:
		state := "device unavailable"
		if e.Open {
			state = "device available"
		}
		if e.Text != "" {
			state += ": " + e.Text
		}
		return state
	case capture.Note:
		return e.Text
	}
	return ""
}
