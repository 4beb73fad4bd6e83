package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"strconv"
	"strings"
	"sync/atomic"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/cmd/internal/logqueue"
	"github.com/serialspan/serialspan/cmd/serialspan/internal/agent"
	"github.com/serialspan/serialspan/cmd/serialspan/internal/cli/demo"
	"github.com/serialspan/serialspan/cmd/serialspan/internal/cli/output"
	"github.com/serialspan/serialspan/cmd/serialspan/internal/cli/run"
	"github.com/serialspan/serialspan/cmd/serialspan/internal/cli/terminal"
	"github.com/serialspan/serialspan/cmd/serialspan/internal/cli/view"
	"github.com/serialspan/serialspan/configs"
	"github.com/serialspan/serialspan/mesh/spelling"
)

// app holds the state of one run of the program. Tests replace its streams and functions.
type app struct {
	in       io.Reader
	out, err io.Writer
	logQueue *logqueue.Queue // set by queueLog, which also stores it in err

	newAgent  func(agent.Options) (runner, error)
	openStick func() (master io.ReadWriteCloser, slave string, err error)

	configPath   string // --config
	socket       string // --socket
	isUsageValid bool   // cobra has accepted the arguments and flags

	// mustCleanUp is set while the command has something to undo, or must wait for another program. While it
	// is set, exitIfStuck does not end the process after a signal.
	mustCleanUp atomic.Bool
}

// runner is an agent that runs until its context ends.
type runner = demo.Agent

// Exit codes, in addition to those that client.Code defines.
const (
	exitDone    = 0
	exitFailed  = 1
	exitUsage   = 2
	exitNoAgent = 5
)

// run executes the command line and returns the exit code.
func (a *app) run(ctx context.Context, args []string) int {
	defer func() { a.logQueue.Flush() }()
	root := a.root()
	acceptSpellings(root)
	root.SetArgs(args)
	command, err := root.ExecuteContextC(ctx)
	if err == nil {
		return exitDone
	}

	if exit, ok := errors.AsType[*run.Exit](err); ok {
		if exit.Err != nil {
			a.note("%v", exit)
		}
		return exit.Code
	}

	if !a.isUsageValid {
		err = withCommandSuggestion(root, args, err)
	}
	for _, line := range output.ErrorLines(a.withSetupAdvice(err)) {
		a.note("%s", plainPaths(strings.TrimSpace(line)))
	}
	if !a.isUsageValid {
		fmt.Fprintf(a.err, "serialspan: run %q for usage\n", command.CommandPath()+" --help")
		return exitUsage
	}
	return exitCode(err)
}

// queueLog sends standard error through a queue, so that a slow reader cannot block a daemon. The command's
// final error also goes through the queue.
func (a *app) queueLog() {
	if a.logQueue == nil { // on Windows, the agent restarts within its process
		a.logQueue = logqueue.New(a.err)
		a.err = a.logQueue
	}
}

func exitCode(err error) int {
	if errors.Is(err, client.ErrNoAgent) {
		return exitNoAgent
	}
	if code, ok := errors.AsType[client.Code](err); ok {
		return code.ExitCode()
	}
	return exitFailed
}

// wrongUsage returns an error with exit code 2.
func wrongUsage(format string, args ...any) error {
	return client.Errorf(client.Invalid, "", format, args...)
}

func (a *app) root() *cobra.Command {
	root := &cobra.Command{
		Use:   "serialspan",
		Short: "Use serial devices by name from any host in the cluster",
		Long: "  shed$   sudo serialspan publish ttyUSB0 --name gps --line 9600\n" +
			"  server$ sudo serialspan attach gps\n" +
			"  server$ picocom -b 9600 /dev/serialspan/gps\n\n" +
			"serialspan shares serial devices between hosts. Publish a device on one host, then open it by name on any other.\n\n" +
			"Run \"serialspan ui\" for a link to the web UI.\n\n" +
			"Exit codes: 0 success, 1 failure, 2 usage error, 3 not found, 4 busy or refused, 5 agent not running.",
		Version:          versionText(),
		SilenceErrors:    true,
		SilenceUsage:     true,
		PersistentPreRun: a.begin,

		DisableSuggestions:         true, // withCommandSuggestion puts them on the error's line
		SuggestionsMinimumDistance: 2,
	}

	root.SetIn(a.in)
	root.SetOut(a.out)
	root.SetErr(a.err)
	root.PersistentFlags().StringVar(&a.configPath, "config", "",
		"configuration `file` (default: $SERIALSPAN_CONFIG, ./serialspan.yaml, "+configs.DefaultDir()+"/serialspan.yaml)")
	root.PersistentFlags().StringVar(&a.socket, "socket", "", "the agent's control `socket` (default: from the configuration)")

	addGroup(root, "Set up",
		a.initCommand(), a.inviteCommand(), a.joinCommand(), a.serviceCommand(), a.agentCommand(), a.importCommand(), a.demoCommand(),
	)
	addGroup(root, "Show",
		a.statusCommand(), a.uiCommand(), a.devicesCommand(), a.portsCommand(), a.attachmentsCommand(), a.sessionsCommand(),
		a.nodesCommand(), a.eventsCommand(), a.historyCommand(), a.resolveCommand(), a.pingCommand(),
	)
	addGroup(root, "Use devices",
		a.attachCommand(), a.detachCommand(), a.waitCommand(), a.runCommand(), a.consoleCommand(),
		a.monitorCommand(), a.signalCommand(), a.replugCommand(), a.acceptCommand(), a.esphomeCommand(),
	)
	addGroup(root, "Publish devices", withQuestion(a, a.publishCommand()), a.unpublishCommand())
	addGroup(root, "Maintain",
		a.doctorCommand(), a.bugreportCommand(), a.configCommand(), a.secretCommand(), a.identityCommand(), a.separateCommand(),
		a.keepCommand(), a.versionCommand(),
	)

	addExamples(root)
	root.SetFlagErrorFunc(withFlagSuggestion)
	root.SetHelpFunc(a.printHelp)
	return root
}

// begin runs before each command, after cobra has accepted its arguments and flags.
func (a *app) begin(c *cobra.Command, _ []string) {
	a.isUsageValid = true
	switch c.Name() {
	case "run", "keep", "demo", "init", "join":
		a.mustCleanUp.Store(true)
	case "console":
		a.mustCleanUp.Store(terminal.Is(a.in))
	}
}

// client returns a client for the agent. The path of the socket comes from --socket, the environment or the
// configuration.
func (a *app) client() *client.Client {
	socket := a.socket
	if socket == "" {
		// The configuration may be a named pipe that blocks, so let a signal end the process during the read.
		defer a.mustCleanUp.Store(a.mustCleanUp.Swap(false))
		socket = configs.SocketIn(a.configPath)
	}
	return client.New(client.Config{Socket: socket})
}

// withSetupAdvice replaces the advice to run "serialspan agent" if that would fail for lack of a configuration. It
// returns other errors unchanged.
func (a *app) withSetupAdvice(err error) error {
	missing, ok := errors.AsType[*client.NoAgentError](err)
	isAgentChosen := a.socket != "" || os.Getenv(client.SocketVariable) != ""
	if !ok || isAgentChosen {
		return err
	}
	if _, isInstalled := client.FindService(missing.Socket); isInstalled || !lacksConfig(a.configPath) {
		return err
	}
	return fmt.Errorf(`%w at %s: this host has no configuration; create one with "serialspan init" or "serialspan join", or specify one with --config`,
		client.ErrNoAgent, missing.Socket)
}

// lacksConfig reports whether an agent would find neither a configuration file nor a secret in its environment.
// path is the value of --config.
func lacksConfig(path string) bool {
	_, err := configs.Find(path)
	return errors.Is(err, configs.ErrNoConfig) && os.Getenv(configs.SecretVariable) == "" && os.Getenv(configs.SecretFileVariable) == ""
}

// oneArg returns a validator that requires exactly one argument. Its error message describes the argument with
// the text what.
func oneArg(what string) cobra.PositionalArgs {
	return func(c *cobra.Command, args []string) error {
		switch len(args) {
		case 0:
			return wrongUsage("%s: missing argument; specify %s", c.Name(), what)
		case 1:
			return nil
		}
		return wrongUsage("%s: too many arguments; specify only %s", c.Name(), what)
	}
}

// streams returns the standard streams of this run.
func (a *app) streams() output.Streams { return output.Streams{In: a.in, Out: a.out, Err: a.err} }

// note writes a note to standard error.
func (a *app) note(format string, args ...any) { a.streams().Note(format, args...) }

// acceptSpellings makes the boolean and duration flags of c and its subcommands accept the same
// spellings as the configuration file.
func acceptSpellings(c *cobra.Command) {
	c.Flags().VisitAll(func(f *pflag.Flag) {
		if kind := f.Value.Type(); kind == "bool" || kind == "duration" {
			f.Value = spellingFlag{f.Value}
			f.DefValue = f.Value.String()
		}
	})
	for _, subcommand := range c.Commands() {
		acceptSpellings(subcommand)
	}
}

// spellingFlag wraps a boolean or duration flag, and converts its text to the form that the flag parses.
type spellingFlag struct{ pflag.Value }

// Set implements pflag.Value.
func (s spellingFlag) Set(text string) error {
	if s.Type() == "duration" {
		_, acceptsTimes := s.Value.(*view.SinceFlag)
		if acceptsTimes {
			text = strings.TrimSuffix(text, " ago")
		}
		d, ok := spelling.Duration(text)
		if acceptsTimes && !ok && strings.Trim(text, "0123456789. ") != "" {
			// SinceFlag parses times of day and dates itself. A bare number does not get here, so that its
			// error asks for a unit.
			return s.Value.Set(text)
		}
		if !ok {
			return errors.New(spelling.DurationAdvice(text, "10m or 500ms"))
		}
		text = d.String()
	} else if on, ok := spelling.Bool(text); ok {
		text = strconv.FormatBool(on)
	}

	if s.Value.Set(text) != nil {
		return errors.New("use true or false")
	}
	return nil
}

// String implements pflag.Value. It returns "0" instead of "0s", because the help omits a default of "0".
func (s spellingFlag) String() string {
	if s.Value.String() == "0s" {
		return "0"
	}
	return s.Value.String()
}
