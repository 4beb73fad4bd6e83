// Package interview asks a user which adapter to publish, and how. Its result is the arguments of the equivalent
// "serialspan publish" command. The web UI's form asks the same questions.
package interview

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/bridge/line"
	"github.com/serialspan/serialspan/cmd/serialspan/internal/cli/output"
	"github.com/serialspan/serialspan/cmd/serialspan/internal/cli/terminal"
	"github.com/serialspan/serialspan/cmd/serialspan/internal/cli/view"
	"github.com/serialspan/serialspan/mesh/problem"
	"github.com/serialspan/serialspan/registry/naming"
)

const (
	// patience is how long the first question waits, since a script may have a terminal too.
	patience = 30 * time.Second
	// maxTries ends the questions if a script gives the same answer to each.
	maxTries = 3
)

// ErrDeclined means that the user has chosen no adapter, or has stopped answering.
var ErrDeclined = errors.New("nothing was published")

// Agent is the part of client.Client that Ask uses.
type Agent interface {
	StatusAnswer(ctx context.Context) (client.StatusAnswer, error)
}

// Unpublished returns the ports that Ask lists, USB adapters first.
func Unpublished(status client.StatusAnswer) []client.SerialPort {
	if slices.ContainsFunc(status.ProblemDetails, func(p client.Problem) bool { return p.Code == problem.IdentityOtherBoard }) {
		return nil // the agent publishes nothing until the board is accepted
	}
	ports := slices.DeleteFunc(slices.Clone(status.Ports), func(p client.SerialPort) bool { return !p.CanBePublished() || p.IsUnplugged })
	slices.SortStableFunc(ports, func(x, y client.SerialPort) int {
		return cmp.Compare(min(len(y.Hardware.VID), 1), min(len(x.Hardware.VID), 1))
	})
	return ports
}

// HasNewAdapter reports whether a USB adapter is unpublished without anyone having decided so. Built-in ports do not
// count, because nearly every host has one.
func HasNewAdapter(status client.StatusAnswer) bool {
	return slices.ContainsFunc(Unpublished(status), func(p client.SerialPort) bool { return p.Hardware.VID != "" && p.IsUndecided() })
}

// interview holds the state of one run of Ask.
type interview struct {
	output.Streams
	status client.StatusAnswer
}

// Ask asks the questions, and prints the equivalent command. It returns that command's arguments after "publish".
// status must have an unpublished port. After ErrDeclined, a read of the input may still be in progress.
func Ask(ctx context.Context, streams output.Streams, agent Agent, status client.StatusAnswer) (args []string, err error) {
	i := interview{Streams: streams, status: status}
	port, err := i.askPort(ctx)
	if err != nil {
		return nil, err
	}
	name, err := ask(ctx, i, "name for it, such as meter: ", i.parseName)
	if err != nil {
		return nil, err
	}
	options, err := i.askOptions(ctx)
	if err != nil {
		return nil, err
	}

	if i.status, err = agent.StatusAnswer(ctx); err != nil {
		return nil, err
	}
	if !slices.ContainsFunc(Unpublished(i.status), func(p client.SerialPort) bool { return p.Candidate == port.Candidate }) {
		return nil, client.Errorf(client.NotFound, "run \"serialspan publish\" again",
			"publish %s: the adapter was unplugged or published meanwhile", port.Path)
	}
	if _, err := i.parseName(name); err != nil {
		return nil, client.Errorf(client.Exists, "", "publish %s: %v", port.Path, err)
	}

	args = append([]string{port.ShortPath(), "--name", name}, options...)
	command := "serialspan publish"
	for _, word := range args {
		command += " " + naming.ShellWord(word)
	}
	fmt.Fprintf(i.Err, "\nthe equivalent command is:\n\n  %s\n\n", naming.Printable(command))
	return args, nil
}

// ask repeats a question until parse accepts the answer. The end of the input, or of ctx's time, is ErrDeclined.
func ask[T any](ctx context.Context, i interview, question string, parse func(answer string) (T, error)) (result T, err error) {
	for range maxTries {
		fmt.Fprint(i.Err, naming.Printable(question))
		answer, err := terminal.Ask(ctx, i.In, i.Err, "")
		if errors.Is(ctx.Err(), context.Canceled) {
			return result, err
		}
		if err != nil {
			fmt.Fprintln(i.Err)
			return result, ErrDeclined
		}

		result, err = parse(strings.TrimSpace(answer))
		if err == nil || errors.Is(err, ErrDeclined) {
			return result, err
		}
		i.Note("%v", err)
	}
	return result, ErrDeclined
}

// numbered returns the choice with a number, counted from 1.
func numbered[T any](choices []T, answer string) (choice T, err error) {
	n, err := strconv.Atoi(answer)
	if err != nil || n < 1 || n > len(choices) {
		return choice, fmt.Errorf("%q is not in the list; enter the number at the start of a line", answer)
	}
	return choices[n-1], nil
}

func (i interview) askPort(ctx context.Context) (client.SerialPort, error) {
	ports := Unpublished(i.status)
	fmt.Fprint(i.Err, "\nthese serial ports are not published, so other hosts cannot use them:\n\n")
	for n, p := range ports {
		fmt.Fprintf(i.Err, "  %d  %s\n", n+1, naming.Printable(describe(p)))
	}
	fmt.Fprintln(i.Err)

	ctx, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	port, err := ask(ctx, i, "to publish one, enter its number; otherwise press Enter: ", func(answer string) (client.SerialPort, error) {
		if slices.Contains([]string{"", "n", "no"}, strings.ToLower(answer)) {
			return client.SerialPort{}, ErrDeclined
		}
		return numbered(ports, answer)
	})
	if err == nil && port.User != "" {
		i.Note("%s is in use by %s; stop that program before another host uses the port", port.Path, port.User)
	}
	return port, err
}

// describe returns a port's line in the list.
func describe(p client.SerialPort) string {
	facts := []string{p.Path}
	for _, fact := range [][2]string{{"", p.Product}, {"serial number ", p.Hardware.Serial}, {"USB port ", p.Hardware.Port}, {"in use by ", p.User}} {
		if fact[1] != "" {
			facts = append(facts, fact[0]+fact[1])
		}
	}
	return strings.Join(facts, ", ")
}

// parseName refuses a name that exists, because publishing under it would redirect its programs.
func (i interview) parseName(name string) (string, error) {
	if !naming.Valid(name) {
		return "", fmt.Errorf("%q is not a valid name; use 1 to 63 letters, digits, '.', '_' or '-', and start with a letter or digit", name)
	}
	for _, d := range i.status.Devices {
		switch {
		case !strings.EqualFold(d.Name, name):
		case d.NodeID == i.status.ID && d.State == client.DeviceAway:
			return "", fmt.Errorf("%s is an unplugged device of this host; choose a different name, "+
				"or to replace that device, press Ctrl-C and run: serialspan publish PORT --name %[1]s", d.Name)
		default:
			return "", fmt.Errorf("%s already has a device named %s; choose a different name", d.Node, d.Name)
		}
	}
	return name, nil
}

// askOptions asks what is connected, and for the line settings unless its profile has them.
func (i interview) askOptions(ctx context.Context) (options []string, err error) {
	choices := view.EquipmentChoices()
	fmt.Fprintln(i.Err)
	for n, e := range choices {
		fmt.Fprintf(i.Err, "  %2d  %s\n", n+1, naming.Printable(e.Purpose))
	}
	fmt.Fprintln(i.Err)
	equipment, err := ask(ctx, i, "what is connected? Enter its number: ", func(answer string) (view.Equipment, error) { return numbered(choices, answer) })
	if err != nil {
		return nil, err
	}
	i.Note("%s", strings.Join(strings.Fields(equipment.Outage+" "+equipment.Caution+" "+equipment.Danger), " "))

	if !equipment.HasLine {
		settings, err := i.askLine(ctx, equipment)
		if err != nil {
			return nil, err
		}
		if equipment.Value == "modbus" && settings.DataBits == 7 {
			i.Note("seven data bits usually mean Modbus ASCII, which --protocol modbus drops; see \"Modbus ASCII\" in the manual")
		}
		options = []string{"--line", settings.String()}
	}
	options = append(options, strings.Fields(equipment.Option)...)

	if extra := equipment.Extra; extra != nil {
		i.Note("%s", extra.Caution)
		isWanted, err := ask(ctx, i, extra.Purpose+"? [y/N] ", func(answer string) (bool, error) {
			return slices.Contains([]string{"y", "yes"}, strings.ToLower(answer)), nil
		})
		if err != nil {
			return nil, err
		}
		if isWanted {
			options = append(options, strings.Fields(extra.Option)...)
		}
	}
	return options, nil
}

func (i interview) askLine(ctx context.Context, equipment view.Equipment) (line.Settings, error) {
	question := "line settings from its manual, such as 9600n81 (9600 baud, no parity, 8 data bits, 1 stop bit): "
	if equipment.UsualLine != "" {
		question = "line settings; " + equipment.LineHint + " [" + equipment.UsualLine + "]: "
	}
	return ask(ctx, i, question, func(answer string) (line.Settings, error) {
		if answer = cmp.Or(answer, equipment.UsualLine); answer == "" {
			return line.Settings{}, errors.New("the agent cannot detect the line settings; look them up in the device's manual")
		}
		return line.Parse(answer)
	})
}
