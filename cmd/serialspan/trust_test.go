package main

import (
	"context"
	"errors"
	"regexp"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/iotest"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/cmd/serialspan/internal/agent/cluster"
	"github.com/serialspan/serialspan/cmd/serialspan/internal/control/controltest"
	"github.com/serialspan/serialspan/mesh/identity"
)

// rotating is a fake agent whose secret rotation advances with each status request.
type rotating struct {
	controltest.Agent
	end string // the rotation's final phase

	mu    sync.Mutex
	asked int
}

func (r *rotating) Status() client.Status {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.asked++
	rotation := client.Rotation{Number: 2, Phase: "hand-out", Has: []string{}, Missing: []client.Missing{{Node: "shed", ID: controltest.ID(3), Why: "away"}}}
	key := client.Key{Number: 1, Next: 2, Rotation: &rotation}
	if r.asked > 1 {
		rotation.Has = []string{"garage"}
	}
	if r.asked > 2 {
		rotation.Phase, key.Number, key.Next = r.end, 2, 0
	}
	s := r.Agent.Status()
	s.Key = &key
	return s
}

func (r *rotating) RotateSecret(_ context.Context, request client.RotateRequest) (uint32, error) {
	if request.DropOld {
		return 0, client.Errorf(client.Refused, "do it elsewhere", "rotate: not here")
	}
	return 2, nil
}

func TestSecretRotateOutput(t *testing.T) {
	for _, row := range []struct {
		name, end string
		args      []string
		code      int
		out, err  string
	}{
		{"done", "done", nil, 0, "distributing key 2 to the members\ngarage has it\nshed does not have it: away\nkey 2 is in use on 2 members; offline members need key 1 or newer to rejoin\n", "renew your backups"},
		{"overtaken", "overtaken", nil, 0, "another member rotated at the same time and its key took precedence: key 2 is in use\n", ""},
		{"for programs", "done", []string{"--json"}, 0, `"phase": "done"`, ""},
		{"refused", "done", []string{"--drop-old"}, 4, "", "not here"},
	} {
		t.Run(row.name, func(t *testing.T) {
			socket := serve(t, &rotating{end: row.end})
			r := command(t, "", append([]string{"secret", "rotate", "--socket", socket}, row.args...)...)
			if r.code != row.code || !strings.Contains(r.out, row.out) || !strings.Contains(r.err, row.err) {
				t.Errorf("exit code %d\n%s\n%s\nwant %d, %q, %q", r.code, r.out, r.err, row.code, row.out, row.err)
			}
		})
	}
}

// dropping is a fake agent whose rotation to key 2 has already ended with the given state.
type dropping struct {
	controltest.Agent
	key     client.Key
	request atomic.Value
}

func (d *dropping) Status() client.Status {
	s := d.Agent.Status()
	s.Key = &d.key
	return s
}

func (d *dropping) RotateSecret(_ context.Context, request client.RotateRequest) (uint32, error) {
	d.request.Store(request)
	return 2, nil
}

func TestSecretRotateFailsUnlessDropped(t *testing.T) {
	unconfirmed := []client.Missing{{Node: "shed", Why: "no path"}, {Node: "barn", Why: "no path"}}
	var (
		dropped    = client.Key{Number: 2, Oldest: 2, Rotation: &client.Rotation{Number: 2, Phase: "done"}}
		overtaken  = client.Key{Number: 2, Oldest: 1, Rotation: &client.Rotation{Number: 2, Phase: "overtaken"}}
		superseded = client.Key{Number: 3, Oldest: 1, Rotation: &client.Rotation{Number: 3, Phase: "done", Supersedes: 2, Unconfirmed: unconfirmed}}
	)
	const named = "the old secret still works, because these members did not confirm key 2: barn, shed"

	for _, row := range []struct {
		flags    string
		key      client.Key
		request  client.RotateRequest
		code     int
		out, err string
	}{
		{"--drop-old", dropped, client.RotateRequest{DropOld: true}, 0, "need key 2 or newer", ""},
		{"--drop-anyway", dropped, client.RotateRequest{DropAnyway: true}, 0, "need key 2 or newer", ""},
		{"--drop-old", overtaken, client.RotateRequest{DropOld: true}, 1, "took precedence", "the old secret still works"},
		{"--drop-old --force", superseded, client.RotateRequest{DropOld: true, Force: true}, 1, "shed did not confirm it: no path", named},
		{"--drop-old --json", superseded, client.RotateRequest{DropOld: true}, 1, `"supersedes": 2`, named},
	} {
		agent := &dropping{key: row.key}
		r := command(t, "", append([]string{"secret", "rotate", "--socket", serve(t, agent)}, strings.Fields(row.flags)...)...)
		if r.code != row.code || !strings.Contains(r.out, row.out) || !strings.Contains(r.err, row.err) || agent.request.Load() != row.request {
			t.Errorf("%s: got %+v for %+v; want %d, %q and %q for %+v", row.flags, r, agent.request.Load(), row.code, row.out, row.err, row.request)
		}
	}
}

func TestRemovalProgressOutput(t *testing.T) {
	const willRemove = "all members that list this host in cluster.admins will remove it too\n"
	for want, removal := range map[string]client.Removal{
		"the removal has reached cloud\nit has not reached shed\n" + willRemove: {Everywhere: true, Has: []string{"cloud"}, Missing: []string{"shed"}},
		"the removal has reached shed\nit has not reached cloud\n":              {Everywhere: true, Has: []string{"shed"}, Missing: []string{"cloud"}, Unconfirmed: true},
		"no member has the removal yet\nit has not reached cloud\n":             {Everywhere: true, Missing: []string{"cloud"}, Unconfirmed: true},
		"": {},
	} {
		var out strings.Builder
		(&app{out: &out}).printRemovalProgress(removal)
		if out.String() != want {
			t.Errorf("%+v: got %q, want %q", removal, out.String(), want)
		}
	}
}

func TestNodesRemoveOutput(t *testing.T) {
	socket := serve(t, &controltest.Agent{})
	r := command(t, "", "nodes", "remove", "garage", "--yes", "--socket", socket)
	if r.code != 0 || !strings.Contains(r.out, "removed garage ("+controltest.ID(2).String()+")") || !strings.Contains(r.err, "rotate the secret") {
		t.Errorf("nodes remove: got %+v, want exit 0, a confirmation and advice to rotate the secret", r)
	}
	if r = command(t, "", "nodes", "remove", "garage", "--yes", "--json", "--socket", socket); r.code != 0 || !strings.Contains(r.out, `"everywhere": false`) {
		t.Errorf("nodes remove --json: got %+v, want exit 0 and everywhere set to false", r)
	}
	if r = command(t, "", "nodes", "remove", "garage", "--yes", "--keep-secret", "--socket", socket); r.code != 0 || !strings.Contains(r.err, "the secret is kept") {
		t.Errorf("nodes remove --keep-secret: got %+v, want exit 0 and the note of a removal that keeps the secret", r)
	}
	if r = command(t, "", "nodes", "remove", "nobody", "--yes", "--socket", socket); r.code != 3 {
		t.Errorf("remove an unknown host: got %+v, want exit 3", r)
	}
	if r = command(t, "", "nodes", "remove", "--socket", socket); r.code != 2 {
		t.Errorf("nodes remove without an argument: got %+v, want exit 2", r)
	}
	if r = command(t, "y\n", "nodes", "remove", "garage", "--socket", socket); r.code != 2 || !strings.Contains(r.err, "add --yes") {
		t.Errorf("nodes remove with piped input: got %+v, want exit 2 and advice to add --yes", r)
	}
}

// reinstalled is a fake agent that has two members with the same name.
type reinstalled struct {
	controltest.Agent
}

func (r *reinstalled) Nodes() []client.Node {
	return append(r.Agent.Nodes(),
		client.Node{Name: "shed", ID: controltest.ID(3), State: client.NodeDead}, client.Node{Name: "shed", ID: controltest.ID(4), State: client.NodeAlive})
}

func (r *reinstalled) PreviewRemoval(_ context.Context, node string, _ bool) (client.RemovalPreview, error) {
	found, err := cluster.Finder{Nodes: r.Nodes()}.Removable(node)
	return client.RemovalPreview{Node: found.Name, ID: found.ID, Notes: []string{"no rotation"}}, err
}

// returning is a fake agent whose other members return after the first preview of a removal.
type returning struct {
	controltest.Agent
	previews atomic.Int32
}

func (r *returning) PreviewRemoval(context.Context, string, bool) (client.RemovalPreview, error) {
	note := "the secret will be rotated"
	if r.previews.Add(1) == 1 {
		note = "the secret will not be rotated"
	}
	return client.RemovalPreview{Node: "garage", ID: controltest.ID(2), Notes: []string{note}}, nil
}

func TestNodesRemoveAsksAgainIfTheEffectChanges(t *testing.T) {
	printed := new(buffer)
	a := &app{in: iotest.OneByteReader(strings.NewReader("y\nn\n")), err: printed}
	node, err := a.confirmRemoval(t.Context(), client.New(client.Config{Socket: serve(t, &returning{})}), client.RemovalPreviewRequest{Node: "garage"})
	want := regexp.MustCompile(`(?s)will not be rotated.*nothing was removed.*will be rotated`)
	if node != "" || err != nil || !want.MatchString(printed.String()) {
		t.Errorf("got %q, %v, want both previews and no removal:\n%s", node, err, printed)
	}
}

// After an interactive confirmation, the command uses the NodeID that the prompt displayed.
func TestNodesRemoveActsOnTheMemberThatItShowed(t *testing.T) {
	socket, dead := serve(t, &reinstalled{}), controltest.ID(3)
	for word, want := range map[string]string{"shed": "", dead.Short(): dead.String(), "garage": controltest.ID(2).String()} {
		a := &app{in: strings.NewReader("y\n"), err: new(buffer)}
		node, err := a.confirmRemoval(t.Context(), client.New(client.Config{Socket: socket}), client.RemovalPreviewRequest{Node: word})
		if errors.Is(err, client.Ambiguous) != (want == "") || want != "" && node != want {
			t.Errorf("confirmRemoval(%s) returned %q, %v; want %q, or Ambiguous if that is empty", word, node, err, want)
		}
	}
}

// restored is a fake agent restored from a backup. It uses a temporary identity until it is restarted.
type restored struct {
	controltest.Agent
	restarted atomic.Bool
}

func (r *restored) TakeIdentityBack(context.Context) (identity.NodeID, error) {
	return controltest.ID(1), nil
}

func (r *restored) Restart() error { r.restarted.Store(true); return nil }

func (r *restored) Status() client.Status {
	s := r.Agent.Status()
	if r.restarted.Load() {
		s.ID = controltest.ID(5)
	}
	return s
}

func TestAcceptBoardNamesTheStandIn(t *testing.T) {
	r := command(t, "", "accept", "--board", "--socket", serve(t, &restored{}))
	if r.code != 0 || !strings.Contains(r.out, controltest.ID(5).String()) || !strings.Contains(r.err, "serialspan nodes remove "+controltest.ID(1).String()) {
		t.Errorf("accept --board: got %+v, want exit 0, the restored NodeID and advice to remove the temporary one", r)
	}
}
