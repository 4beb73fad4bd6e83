//go:build unix

package setup_test

import (
	"cmp"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/netip"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/cmd/serialspan/internal/cli/output"
	"github.com/serialspan/serialspan/cmd/serialspan/internal/cli/setup"
	"github.com/serialspan/serialspan/mesh/identity"
	"github.com/serialspan/serialspan/mesh/problem"
)

const memberAddress = "127.0.0.1:9"

func secretNumber(n uint32) identity.Secret {
	return identity.SecretOf(identity.ClusterID{1}, n, [32]byte{byte(n)})
}

func siteIdentity() *identity.Identity { return identity.FromSeed([32]byte{1}) }

// agentState is what a scriptedAgent reports.
type agentState struct {
	key        uint32
	hasMember  bool
	isStarting bool
	isAdmin    bool
	problem    problem.Code
}

// scriptedAgent reports one state per request, and repeats the last one. After a restart, it reports restarted.
type scriptedAgent struct {
	mu           sync.Mutex
	states       []agentState
	restarted    agentState
	wasRestarted bool
}

func (a *scriptedAgent) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	a.mu.Lock()
	defer a.mu.Unlock()
	state := a.states[0]
	if len(a.states) > 1 {
		a.states = a.states[1:]
	}
	if r.URL.Path == "/v1/restart" {
		a.wasRestarted = true
		a.states = []agentState{state, a.restarted} // the old process responds once more
	}

	s := client.StatusAnswer{API: client.Version, Status: client.Status{
		ID: siteIdentity().ID(), Cluster: secretNumber(state.key).Fingerprint(), Key: &client.Key{Number: state.key, Admin: state.isAdmin}, Members: 1, Starting: state.isStarting,
	}}
	s.Nodes = []client.Node{{ID: s.ID, Self: true, State: client.NodeAlive}, {ID: identity.NodeID{2}, State: client.NodeKnown}}
	s.Devices = []client.Device{{NodeID: s.ID}}
	if state.hasMember {
		s.Members = 2
		s.Nodes[1].State = client.NodeAlive
	}
	if state.problem != "" {
		s.ProblemDetails = []client.Problem{{Code: state.problem}}
	}
	_ = json.NewEncoder(w).Encode(s)
}

func (a *scriptedAgent) serve(t *testing.T, socket string) {
	listener, err := net.Listen("unix", socket)
	if err != nil {
		t.Fatal(err)
	}
	server := &http.Server{Handler: a}
	go server.Serve(listener)
	t.Cleanup(func() { server.Close() })
}

// rejoinCase is a run of join on a host whose secret file has key 2.
type rejoinCase struct {
	offered  uint32
	fromFile bool // use --secret-file instead of an invitation
	isAdmin  bool
	files    map[string]string // replace or add files
	agent    []agentState      // empty if no agent is running

	restarted agentState // zero if the agent must not be restarted
	wantKey   uint32
	wantErr   error
	wantText  string
}

// prepare writes the host's files, and returns its directory and an invitation whose response is already stored.
func (c rejoinCase) prepare(t *testing.T) (dir, token string) {
	invitation, err := identity.NewInvitation([]netip.AddrPort{netip.MustParseAddrPort(memberAddress)})
	if err != nil {
		t.Fatal(err)
	}
	dir, err = os.MkdirTemp("", "join") // t.TempDir is too long for a socket
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { os.RemoveAll(dir) })
	if err := os.Mkdir(filepath.Join(dir, "state"), 0o700); err != nil {
		t.Fatal(err)
	}

	admin := identity.FromSeed([32]byte{2}).ID()
	if c.isAdmin {
		admin = siteIdentity().ID()
	}
	offered := secretNumber(c.offered).Text()
	usual := map[string]string{
		"serialspan.yaml": fmt.Sprintf("node: {state_dir: state}\ncontrol: {socket: s}\ncluster:\n  nodes: {hub: %s}\n  admins: [hub]\n", admin),
		"cluster.secret":  secretNumber(2).Text(),
		"offered.secret":  offered,
		"state/identity":  string(siteIdentity().File("")),
		"invitation.json": fmt.Sprintf(`{"version": 1, "invitation": "%x", "secret": %q, "address": %q}`, sha256.Sum256([]byte(invitation.Text())), offered, memberAddress),
	}
	for _, files := range []map[string]string{usual, c.files} {
		for name, content := range files {
			if err := os.WriteFile(filepath.Join(dir, name), []byte(content), 0o600); err != nil {
				t.Fatal(err)
			}
		}
	}
	return dir, invitation.Text()
}

func (c rejoinCase) run(t *testing.T) {
	dir, to := c.prepare(t)
	agent := &scriptedAgent{states: c.agent, restarted: cmp.Or(c.restarted, agentState{key: 9, hasMember: true})}
	if len(c.agent) > 0 {
		agent.serve(t, filepath.Join(dir, "s"))
	}
	var printed strings.Builder
	config := setup.JoinConfig{Config: setup.Config{Dir: dir, Name: "shed", Streams: output.Streams{Out: &printed, Err: &printed}}}
	if c.fromFile {
		to = memberAddress
		config.SecretFrom = filepath.Join(dir, "offered.secret")
	}

	err := setup.Join(t.Context(), to, config)

	if text := fmt.Sprint(&printed, err); !errors.Is(err, c.wantErr) || !strings.Contains(text, c.wantText) {
		t.Errorf("join printed %q and returned %v, want %q and %v", &printed, err, c.wantText, c.wantErr)
	}
	if _, statErr := os.Stat(filepath.Join(dir, "invitation.json")); err == nil && statErr == nil {
		t.Error("invitation.json exists after a successful join, want it deleted")
	}
	if stored, err := identity.ReadSecretFile(filepath.Join(dir, "cluster.secret")); stored != secretNumber(c.wantKey) {
		t.Errorf("the secret file has key %d (error: %v), want %d", stored.KeyNumber, err, c.wantKey)
	}
	agent.mu.Lock()
	defer agent.mu.Unlock()
	if want := (c.restarted != agentState{}); agent.wasRestarted != want {
		t.Errorf("the agent was restarted: %v, want %v", agent.wasRestarted, want)
	}
}

// TestJoinOwnCluster runs join with a secret of the cluster that the host already belongs to. The secret is stored
// only if it is newer and the host cannot reach any member. An admin accepts it from a file, but not from an
// invitation.
func TestJoinOwnCluster(t *testing.T) {
	const useFile = "serialspan join " + memberAddress + " --secret-file FILE"
	lockedOut := []agentState{{key: 2, problem: problem.SecretOutdated}}
	online := []agentState{{key: 2, hasMember: true}}
	refusedByOne := []agentState{{key: 2, hasMember: true, problem: problem.SecretOutdated}}
	refusedAtFirst := []agentState{{key: 2, isStarting: true, problem: problem.SecretOutdated}, online[0]}
	back := agentState{key: 3, hasMember: true}
	knownAddress := map[string]string{"serialspan.yaml": "node: {state_dir: state}\ncontrol: {socket: s}\ncluster: {join: ['" + memberAddress + "']}\n"}
	standIn := map[string]string{
		"state/identity": string(identity.FromSeed([32]byte{3}).File("")), "state/identity.from-another-machine": string(siteIdentity().File("")),
	}

	for name, c := range map[string]rejoinCase{
		"stopped":                {offered: 3, wantKey: 3, wantText: "start the agent"},
		"locked out":             {offered: 3, agent: lockedOut, restarted: back, wantKey: 3},
		"online":                 {offered: 3, agent: online, wantKey: 2, wantText: "still reaches other members"},
		"online after its start": {offered: 3, agent: []agentState{{key: 2, isStarting: true}, {key: 2, isStarting: true}, online[0]}, wantKey: 2},
		"online, but outdated":   {offered: 3, agent: refusedByOne, wantKey: 2, wantText: "stop the agent"},
		"same secret":            {offered: 2, agent: []agentState{{key: 2}}, wantKey: 2},
		"older secret":           {offered: 1, agent: online, wantKey: 2, wantText: "is older (key 1)"},
		"older secret, stopped":  {offered: 1, fromFile: true, wantKey: 2},
		"older than the agent's": {offered: 3, agent: []agentState{{key: 4}}, wantKey: 2},
		"older than the copy":    {offered: 3, files: map[string]string{"state/cluster.secret": secretNumber(4).Text()}, wantKey: 2},
		"stored, not restarted":  {offered: 2, agent: []agentState{{key: 1}}, restarted: agentState{key: 2, hasMember: true}, wantKey: 2},

		"outdated too":             {offered: 3, agent: lockedOut, restarted: agentState{key: 3, problem: problem.SecretOutdated}, wantKey: 3, wantErr: client.Refused, wantText: "outdated too"},
		"outdated too, but online": {offered: 3, agent: lockedOut, restarted: agentState{key: 3, hasMember: true, problem: problem.SecretOutdated}, wantKey: 3},
		"refused by one member":    {offered: 2, agent: refusedByOne, files: knownAddress, wantKey: 2},
		"refused during its start": {offered: 2, agent: refusedAtFirst, files: knownAddress, wantKey: 2},
		"outdated, same secret":    {offered: 2, agent: lockedOut, files: knownAddress, wantKey: 2, wantErr: client.Refused, wantText: "not given a newer one"},
		"updated by a new address": {offered: 2, agent: []agentState{lockedOut[0], lockedOut[0], lockedOut[0], back}, wantKey: 2},

		"admin":                   {offered: 3, isAdmin: true, agent: lockedOut, wantKey: 2, wantErr: client.Refused, wantText: useFile},
		"admin, stopped":          {offered: 3, isAdmin: true, wantKey: 2, wantErr: client.Refused, wantText: useFile},
		"admin, restored":         {offered: 3, isAdmin: true, files: standIn, wantKey: 2, wantErr: client.Refused},
		"admin, damaged identity": {offered: 3, isAdmin: true, files: map[string]string{"state/identity": "x"}, wantKey: 2, wantErr: client.Refused},
		"admin by a variable":     {offered: 3, files: knownAddress, agent: []agentState{{key: 2, isAdmin: true}}, wantKey: 2, wantErr: client.Refused, wantText: useFile},
		"admin, online":           {offered: 3, isAdmin: true, agent: online, wantKey: 2},
		"admin, from a file":      {offered: 3, isAdmin: true, fromFile: true, agent: lockedOut, restarted: back, wantKey: 3},

		"removed":                   {offered: 3, agent: []agentState{{key: 2, problem: problem.IdentityRemoved}}, wantKey: 2, wantErr: client.Refused, wantText: "was removed"},
		"removed, same secret":      {offered: 2, agent: []agentState{{key: 2, problem: problem.IdentityRemoved}}, wantKey: 2, wantErr: client.Refused},
		"removed after the restart": {offered: 3, agent: lockedOut, restarted: agentState{key: 3, problem: problem.IdentityRemoved}, wantKey: 3, wantErr: client.Refused},
	} {
		t.Run(name, c.run)
	}
}
