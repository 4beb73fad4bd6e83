//go:build unix

package service

import (
	"context"
	"errors"
	"fmt"
	"time"
)

// The service of macOS is a LaunchDaemon. macOS keeps a LaunchAgent out of the local network until
// a person allows it, and starts it only after a login.
const (
	label         = "io.github.serialspan"
	daemonTarget  = "system/" + label
	daemonFile    = "/Library/LaunchDaemons/" + label + ".plist"
	daemonProgram = "/Library/PrivilegedHelperTools/" + label
	daemonLog     = "/var/log/serialspan.log"
	launchctl     = "/bin/launchctl"
)

// daemonText is the job, as launchd.plist(5) describes it. Members of its group may use the control
// socket. Without ProcessType, macOS would delay the agent's timers and I/O.
const daemonText = `<?xml version="1.0" encoding="UTF-8"?>
<!DOCTYPE plist PUBLIC "-//Apple//DTD PLIST 1.0//EN" "http://www.apple.com/DTDs/PropertyList-1.0.dtd">
<plist version="1.0">
<dict>
	<key>Label</key><string>` + label + `</string>
	<key>ProgramArguments</key>
	<array>
		<string>` + daemonProgram + `</string>
		<string>agent</string>
		<string>--config</string>
		<string>` + configFile + `</string>
	</array>
	<key>UserName</key><string>root</string>
	<key>GroupName</key><string>admin</string>
	<key>RunAtLoad</key><true/>
	<key>KeepAlive</key><true/>
	<key>ProcessType</key><string>Interactive</string>
	<key>ExitTimeOut</key><integer>15</integer>
	<key>StandardErrorPath</key><string>` + daemonLog + `</string>
</dict>
</plist>
`

const (
	// stopTimeout is how long launchd may take to unload the job. It is longer than ExitTimeOut.
	stopTimeout = 30 * time.Second
	stopPoll    = 100 * time.Millisecond
)

func (h host) installDaemon(ctx context.Context, o Options) error {
	if !h.isConfigured() { // launchd would start the agent every 10 s, only to see it fail
		return errors.New("there is no " + configFile + `; run "sudo serialspan init" or "sudo serialspan join" first`)
	}
	// The files come first: if they can't be written, the old agent goes on.
	if err := h.copyProgram(o.Program, daemonProgram); err != nil {
		return err
	}
	if err := h.writeFile(daemonFile, []byte(daemonText), 0o644); err != nil {
		return err
	}
	if err := h.unload(ctx); err != nil {
		return err
	}
	if err := h.run(ctx, launchctl, "enable", daemonTarget); err != nil {
		return err
	}
	if err := h.run(ctx, launchctl, "bootstrap", "system", daemonFile); err != nil {
		return err
	}
	_, err := fmt.Fprintf(o.Out, "the agent is starting, and will start at every boot\nprogram: %s\nlog:     %s\nAdministrators can use its devices without sudo.\n", daemonProgram, daemonLog)
	return err
}

func (h host) removeDaemon(ctx context.Context, o Options) error {
	if !h.has(daemonFile) && !h.has(daemonProgram) {
		return notInstalled("")
	}
	if err := h.unload(ctx); err != nil {
		return err
	}
	if err := h.remove(daemonFile, daemonProgram); err != nil {
		return err
	}
	_, err := fmt.Fprintf(o.Out, removedMessage, "/var/db/serialspan")
	return err
}

// unload stops the job if launchd has it. launchctl returns before the job is gone, and would then
// refuse to load it again.
func (h host) unload(ctx context.Context) error {
	isLoaded := func() bool { return h.run(ctx, launchctl, "print", daemonTarget) == nil }
	if !isLoaded() {
		return ctx.Err()
	}
	failed := h.run(ctx, launchctl, "bootout", daemonTarget) // it also fails while the agent still stops
	for timeout := time.After(stopTimeout); isLoaded(); {
		select {
		case <-time.After(stopPoll):
		case <-timeout:
			return errors.Join(fmt.Errorf("the agent did not stop within %v; see %s", stopTimeout, daemonLog), failed)
		}
	}
	return ctx.Err()
}
