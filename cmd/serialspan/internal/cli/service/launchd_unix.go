//go:build unix

package service

import (
	"context"
	"errors"
	"fmt"
	"time"
)

// On macOS, the service is a LaunchDaemon. A LaunchAgent would start only after a login, and would have no
// access to the local network until the user allows it.
const (
	label         = "io.github.serialspan"
	daemonTarget  = "system/" + label
	daemonFile    = "/Library/LaunchDaemons/" + label + ".plist"
	daemonProgram = "/Library/PrivilegedHelperTools/" + label
	daemonLog     = "/var/log/serialspan.log"
	launchctl     = "/bin/launchctl"
)

// daemonText is the launchd job definition; see launchd.plist(5). Members of the job's group may use the
// control socket. Without ProcessType, macOS would delay the agent's timers and I/O.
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

	// Write the files before stopping the old agent, so that it keeps running if a write fails.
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

	_, err := fmt.Fprintf(o.Out, "the agent is starting, and will start at every boot\nprogram: %s\n"+
		"log:     %s\nAdministrators can use its devices without sudo.\n", daemonProgram, daemonLog)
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

// unload stops the job if it is loaded, and waits until it is gone. "launchctl bootout" returns earlier, and
// launchd would refuse to load the job again at that point.
func (h host) unload(ctx context.Context) error {
	isLoaded := func() bool { return h.run(ctx, launchctl, "print", daemonTarget) == nil }
	if !isLoaded() {
		return ctx.Err()
	}
	failed := h.run(ctx, launchctl, "bootout", daemonTarget) // this can fail just because the agent is still stopping
	for timeout := time.After(stopTimeout); isLoaded(); {
		select {
		case <-time.After(stopPoll):
		case <-timeout:
			return errors.Join(fmt.Errorf("the agent did not stop within %v; see %s", stopTimeout, daemonLog), failed)
		}
	}
	return ctx.Err()
}
