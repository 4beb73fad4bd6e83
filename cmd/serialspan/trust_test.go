package main

import (
	"context"
	"strings"
	"sync"
	"testing"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/cmd/serialspan/internal/control/controltest"
)

// rotating is an agent whose rotation gets further each time that it is asked.
type rotating struct {
	controltest.Agent
	end string // its last phase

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

func TestSecretRotateTells(t *testing.T) {
	for _, row := range []struct {
		name, end string
		args      []string
		code      int
		out, err  string
	}{
		{"done", "done", nil, 0, "the members get key 2\ngarage has it\nshed does not have it: away\nkey 2 is in use on 2 members; a member that was away can join with key 1 or a newer one\n", ""},
		{"overtaken", "overtaken", nil, 0, "another member rotated at the same time, and its key is valid: key 2 is in use\n", ""},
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

func TestNodesRemoveTells(t *testing.T) {
	socket := serve(t, &controltest.Agent{})
	r := command(t, "", "nodes", "remove", "garage", "--yes", "--socket", socket)
	if r.code != 0 || !strings.Contains(r.out, "removed garage ("+controltest.ID(2).String()+")") || !strings.Contains(r.err, "rotate the secret") {
		t.Errorf("%+v", r)
	}
	if r = command(t, "", "nodes", "remove", "garage", "--yes", "--json", "--socket", socket); r.code != 0 || !strings.Contains(r.out, `"everywhere": false`) {
		t.Errorf("%+v", r)
	}
	if r = command(t, "", "nodes", "remove", "nobody", "--yes", "--socket", socket); r.code != 3 {
		t.Errorf("%+v", r)
	}
	if r = command(t, "", "nodes", "remove", "--socket", socket); r.code != 2 {
		t.Errorf("%+v", r)
	}
	if r = command(t, "y\n", "nodes", "remove", "garage", "--socket", socket); r.code != 2 || !strings.Contains(r.err, "add --yes") {
		t.Errorf("a script that does not say --yes: %+v", r)
	}
}
