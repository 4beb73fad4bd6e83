package recipe

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"

	"go.yaml.in/yaml/v3"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/tests/internal/lab"
	"github.com/serialspan/serialspan/tests/internal/observe"
	"github.com/serialspan/serialspan/tests/wait"
)

// Host is a host with a /dev and a /sys of its own, so that the page's paths need no change.
type Host struct {
	*lab.Agent // set by Launch

	Recipe    *Recipe
	Namespace *lab.Host
	Home      string // working directory for commands, and first entry in PATH
	pid       string // a process that keeps the mount namespace alive

	settings lab.Settings // overrides whole sections of the default configuration
}

// ownDevices runs in the mount namespace that "ip netns exec" makes. Its /dev is not sticky, because a
// shell could then not redirect to a /dev/null that belongs to a different user.
const ownDevices = `mkdir "$0/dev"
mount -t tmpfs -o mode=755 tmpfs "$0/dev"
cd "$0/dev"
cp -a /dev/null /dev/zero /dev/urandom /dev/tty .
mkdir pts
mount --bind /dev/pts pts
ln -s pts/ptmx ptmx
mount --move "$0/dev" /dev
mount -t tmpfs tmpfs /sys
mkdir -p /sys/class/tty
echo mounts are made
exec sleep infinity`

// NewHost sets up a host without starting its agent.
func (r *Recipe) NewHost(name string) *Host {
	r.T.Helper()
	h := &Host{Recipe: r, Namespace: r.Network.Host(name), Home: r.T.TempDir()}
	keeper := lab.Run(r.T, h.Namespace, "sh", "-ec", ownDevices, h.Home)
	observe.AwaitPrinted(r.T, "the mounts of "+name, keeper.Output, "mounts are made")
	h.pid = strconv.Itoa(keeper.PID)
	h.Install("serialspan", fmt.Sprintf("nsenter --target=%s --mount --net --wd='%s' '%s'", h.pid, h.Home, lab.Program(r.T)))
	r.Shells[name] = h.shell
	return h
}

// Install adds a wrapper script to the host's PATH that passes its arguments to command.
func (h *Host) Install(name, command string) {
	h.Recipe.T.Helper()
	// Write the script from a shell. If this process had it open during a concurrent fork, running it would fail
	// with ETXTBSY.
	h.Must(`printf '#!/bin/sh\nexec %s "$@"\n' "$1" >"$0"; chmod +x "$0"`, name, command)
}

// Launch starts the agent, with the settings that "init" and "join" write.
func (h *Host) Launch(uarts ...*lab.UART) *Host {
	h.Recipe.T.Helper()
	settings := lab.Settings{
		"devices": lab.Settings{"publish": "known"}, "control": lab.Settings{"link_dirs": []string{"/dev/serialspan"}}, "log": lab.Settings{"level": "info"},
	}
	if h.Namespace.Name != "shed" {
		settings["cluster"] = lab.Settings{"join": []string{h.Recipe.Network.Host("shed").Addr.String()}}
	}
	maps.Copy(settings, h.settings)
	options := lab.AgentOptions{Program: filepath.Join(h.Home, "serialspan"), Host: h.Namespace, UARTs: uarts}
	h.Agent = lab.StartAgentWith(h.Recipe.T, options, h.Namespace.Name, h.Recipe.Secret, settings)
	return h
}

// Enter returns the arguments with which nsenter runs a command in the host's namespaces.
func (h *Host) Enter(args ...string) []string {
	return append([]string{"--target=" + h.pid, "--mount", "--net", "--wd=" + h.Home}, args...)
}

// Command returns a command that runs in the host's namespaces, and is killed after wait.Limit.
func (h *Host) Command(args ...string) *exec.Cmd {
	ctx, cancel := context.WithTimeout(h.Recipe.T.Context(), wait.Limit)
	h.Recipe.T.Cleanup(cancel)
	cmd := exec.CommandContext(ctx, "nsenter", h.Enter(args...)...)
	cmd.Env = append(os.Environ(), "PATH="+h.Home+":"+os.Getenv("PATH"), "SERIALSPAN_CONFIG=")
	return cmd
}

func (h *Host) shell(line string) *exec.Cmd {
	cmd := h.Command("sh", "-c", "exec "+line)
	cmd.Env = append(cmd.Env, "SERIALSPAN_CONTROL_SOCKET="+h.Socket())
	return cmd
}

// Must runs a script on the host.
func (h *Host) Must(script string, args ...string) {
	h.Recipe.T.Helper()
	if out, err := h.Command(append([]string{"sh", "-ec", script}, args...)...).CombinedOutput(); err != nil {
		h.Recipe.T.Fatalf("run %s: %v\n%s", script, err, out)
	}
}

// Plug makes a PTY appear as a USB stick. ids is "VID:PID".
func (h *Host) Plug(name, pty, ids, product string) {
	h.Recipe.T.Helper()
	h.PlugNumbered(name, pty, ids, product, "")
}

// PlugNumbered is Plug for a stick with a serial number. "" means none.
func (h *Host) PlugNumbered(name, pty, ids, product, serial string) {
	h.Recipe.T.Helper()
	h.Must(`port=1-$(($(ls /sys/class/tty | wc -l) + 1))
usb=/sys/devices/usb1/$port
tty=$usb/$port:1.0/tty/$0
mkdir -p $tty
echo ${2%:*} >$usb/idVendor
echo ${2#*:} >$usb/idProduct
echo "$3" >$usb/product
[ -z "$4" ] || echo $4 >$usb/serial
echo 00 >$usb/$port:1.0/bInterfaceNumber
echo DEVNAME=$0 >$tty/uevent
ln -sfn ../.. $tty/device
touch /dev/$0
mount --bind $1 /dev/$0
ln -s $tty /sys/class/tty/$0`, name, pty, ids, product, serial)
}

// Open opens the PTY behind a symlink in the host's mount namespace.
func (h *Host) Open(link string) *os.File {
	h.Recipe.T.Helper()
	pty, err := os.Readlink(filepath.Join("/proc", h.pid, "root", link))
	if err != nil {
		h.Recipe.T.Fatal(err)
	}
	return lab.OpenTTY(h.Recipe.T, pty)
}

// FTDI is the VID:PID of a generic USB serial adapter.
const FTDI = "0403:6001"

// PlugSerial plugs in an adapter with a unique serial number, and returns the device's end of it.
func (h *Host) PlugSerial(name, serial string) *lab.TTY {
	h.Recipe.T.Helper()
	tty := lab.NewTTY(h.Recipe.T)
	h.PlugNumbered(name, tty.Path, FTDI, "Adapter", serial)
	return tty
}

// Unplug removes a stick. There is no uevent, so the agent notices only at its next port scan.
func (h *Host) Unplug(name string) {
	h.Recipe.T.Helper()
	h.Must("rm /sys/class/tty/$0; umount --lazy /dev/$0; rm /dev/$0", name)
}

// Configure adds the keys of a YAML text to the configuration of the running agent.
func (h *Host) Configure(text string) {
	h.Recipe.T.Helper()
	var config, added map[string]map[string]any
	file := filepath.Join(h.Dir, "serialspan.yaml")
	content, err := os.ReadFile(file)
	if err := errors.Join(err, yaml.Unmarshal(content, &config), yaml.Unmarshal([]byte(text), &added)); err != nil {
		h.Recipe.T.Fatal(err)
	}
	for section, keys := range added { // each section is in the file already
		maps.Copy(config[section], keys)
	}
	content, err = json.Marshal(config)
	if err := errors.Join(err, os.WriteFile(file+".new", content, 0o600), os.Rename(file+".new", file)); err != nil {
		h.Recipe.T.Fatal(err)
	}
}

// AwaitOutput repeats a command until its output contains want.
func (h *Host) AwaitOutput(want string, args ...string) {
	h.Recipe.T.Helper()
	observe.AwaitPrinted(h.Recipe.T, strings.Join(args, " ")+" on "+h.Name, func() string {
		out, err := h.Run(args...) // status fails if something is wrong
		return fmt.Sprint(out, err)
	}, want)
}

// Use opens the link of a device as a program does, and exchanges bytes with the device's end.
func (h *Host) Use(link string, device lab.End) *os.File {
	h.Recipe.T.Helper()
	h.WaitAttachment(link, client.AttachmentReady)
	program := h.Open(link)
	h.WaitAttachment(link, client.AttachmentConnected)
	lab.Exchange(h.Recipe.T, program, device, 256)
	return program
}

// WantRefused checks that the device's allow list prevents this host from opening it.
func (h *Host) WantRefused(device string) {
	h.Recipe.T.Helper()
	h.AwaitOutput(device, "devices")
	port, err := h.Client().OpenPort(h.Recipe.T.Context(), device, client.PortOptions{})
	if err == nil {
		_ = port.Close()
	}
	if err == nil || !strings.Contains(err.Error(), "allow") {
		h.Recipe.T.Errorf("%s opening %s: got %v, want a refusal that mentions allow", h.Name, device, err)
	}
}

// Save writes a file into the host's working directory.
func (h *Host) Save(name, text string) {
	h.Recipe.T.Helper()
	if err := os.WriteFile(filepath.Join(h.Home, name), []byte(text), 0o644); err != nil {
		h.Recipe.T.Fatal(err)
	}
}
