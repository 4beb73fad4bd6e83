package compat

import (
	"context"
	"net/netip"
	"os"
	"strings"
	"testing"

	"github.com/serialspan/serialspan/mesh/identity"
	"github.com/serialspan/serialspan/tests/internal/lab"
	"github.com/serialspan/serialspan/tests/internal/releases"
	"github.com/serialspan/serialspan/tests/wait"
)

// failingCommands run on a host without a route. Its agent has the devices stick and lock, and nobody may open lock.
// $DIR has the agent's configuration, $NONE does not exist, and $JUNK is a file with invalid content.
var failingCommands = []string{
	"nonsense", "status --nonsense", "status --socket $NONE", "devices --socket $NONE", "invite --socket $NONE",
	"agent --config $JUNK", "config", "config check --config $JUNK", "config check --config $NONE", "config show --config $JUNK",
	"init --dir $DIR", "init --dir $NONE --name a/b", "import $NONE", "import $JUNK", "import a b",
	"join --dir $NONE", "join ssi1abc --dir $NONE", "join $TOKEN --dir $NONE", "join $TOKEN --via 192.0.2.1 --dir $NONE",
	"join 192.0.2.1 --secret-file $JUNK --dir $NONE", "join 192.0.2.1 --via 192.0.2.2 --dir $NONE",
	"attach stick --tcp nonsense", "attach stick --tcp 0.0.0.0:4000", "attach stick --pty $JUNK", "detach absent",
	"publish $NONE", "publish $JUNK --line nonsense", "unpublish absent", "unpublish stick",
	"console lock", "monitor lock", "history lock", "history stick", "signal lock break=1ms", "signal stick nonsense", "replug stick",
	"resolve absent", "accept absent", "console absent", "ping absent", "nodes remove absent --yes", "nodes remove home --yes", "run",
	"wait --timeout nonsense", "run stick --wait --take -- true", "console stick --wait --take", "status stick", "ports stick",
	"status absent", "ports absent", "status home --verbose", "ports home --watch", "status home stick",
	"wait --timeout -1s", "wait absent --timeout 1ms", "wait --socket $NONE --timeout 1ms", "run lock --wait -- true", "console lock --wait",
	"attach stick --tcp 127.0.0.1:4000 --hangup nonsense", "attach stick --hangup", "keep",
	"publish stick --max-stale nonsense", "publish stick --max-stale -1s", "publish stick --max-stale 100h",
	"identity", "identity nonsense", "identity new a b", "ui extra", "ui --socket $NONE", "secret rotate --drop-anyway --socket $NONE",
	"agent --set node.state_dir=$DIR/empty --set node.identity_file=$JUNK --set mesh.listen=127.0.0.1:0 --socket $DIR/other.sock",
	"publish stick --max-stale-to-device nonsense", "publish stick --max-stale-to-device -1s", "publish stick --max-stale-to-device 100h",
	"publish stick --clear", "publish stick --clear nonsense", "publish stick --clear hold --hold 1m", "publish absent --clear hold",
	"run stick --hangup nonsense -- true", "run stick --hangup replug -- true", "run stick --hangup never --wait -- true",
	"identity new $JUNK", "identity new $NONE/absent/identity", "join --secret-file $JUNK --dir $NONE",
	"attach stick --esphome --tcp 127.0.0.1:4000", "attach stick --esphome --hangup never", "attach stick --esphome --socket $NONE",
	"detach esphome:absent", "nodes remove absent --yes --keep-secret", "nodes remove home --yes --keep-secret", "publish", "publish --name meter",
	"agent --set mesh.leaf=true --set mesh.hub=true --socket $DIR/other.sock",
}

// TestPromiseExitCodes compares the exit codes of failing commands with those of the latest release.
func TestPromiseExitCodes(t *testing.T) {
	t.Parallel()
	lab.NeedRoot(t)
	releases.WithPrograms(t, func(t *testing.T, before, now string) {
		released, current := commandRunner(t, before), commandRunner(t, now)
		for _, command := range failingCommands {
			want, was := released(command)
			have, is := current(command)
			if have != want || want <= 0 {
				t.Errorf("%s exits with %d, and with %d in the release; want the same failure:\n%s\n%s", command, have, want, is, was)
			}
		}
	})
}

// commandRunner starts an agent, and returns a function that runs one of failingCommands next to it.
func commandRunner(t *testing.T, program string) func(command string) (code int, output string) {
	host := lab.NewNetwork(t, "home").Host("home")
	if out, err := host.Command(t.Context(), "ip", "route", "flush", "table", "main").CombinedOutput(); err != nil {
		t.Fatalf("flush the routes: %v: %s", err, out)
	}

	agent := lab.StartAgentBy(t, program, host, "home", lab.NewSecretBy(t, program), lab.Settings{"devices": lab.Settings{"rules": []lab.Settings{
		{"match": lab.Settings{"path": lab.NewTTY(t).Path}, "name": "stick"},
		{"match": lab.Settings{"path": lab.NewTTY(t).Path}, "name": "lock", "allow": "none"},
	}}})
	agent.WaitDevice("stick")
	agent.WaitDevice("lock")

	token, err := identity.NewInvitation([]netip.AddrPort{netip.MustParseAddrPort("192.0.2.1:51821")})
	if err != nil {
		t.Fatal(err)
	}
	words := strings.NewReplacer("$DIR", agent.Dir, "$NONE", agent.Dir+"/none", "$JUNK", lab.WriteTemp(t, "junk: [\n"), "$TOKEN", token.Text())
	return func(command string) (int, string) {
		ctx, cancel := context.WithTimeout(t.Context(), wait.Limit)
		defer cancel()
		cmd := host.Command(ctx, program, strings.Fields(words.Replace(command))...)
		cmd.Env = append(os.Environ(), "SERIALSPAN_CONFIG="+agent.Dir+"/serialspan.yaml")
		out, _ := cmd.CombinedOutput() // the code is -1 if it did not start, or was killed
		return cmd.ProcessState.ExitCode(), strings.TrimSpace(string(out))
	}
}
