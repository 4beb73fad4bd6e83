package cluster_test

import (
	"errors"
	"strings"
	"testing"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/cmd/serialspan/internal/agent/cluster"
	"github.com/serialspan/serialspan/mesh/identity"
)

func TestFinder(t *testing.T) {
	type id = identity.NodeID
	dead, living, attic, removed, stranger, poser, mimic := id{1}, id{2}, id{3}, id{4}, id{5}, id{6}, id{7}
	f := cluster.Finder{
		Nodes: []client.Node{
			{ID: dead, Name: "shed", State: client.NodeDead}, {ID: living, Name: "shed", State: client.NodeAlive},
			{ID: removed, Name: "attic", State: client.NodeRemoved}, {ID: attic, Name: "attic", State: client.NodeAlive},
			{ID: poser, Name: attic.String(), State: client.NodeAlive}, {ID: mimic, Name: living.Short(), State: client.NodeAlive},
		},
		Aliases: map[string]string{"roof": attic.String(), "attic": attic.String(), "shed": living.String(), "friend": stranger.String(), dead.String(): living.String()},
	}

	for word, want := range map[string]struct{ member, exactly any }{ // a NodeID or a client.Code
		"attic":                       {attic, attic},
		"roof":                        {attic, attic},
		"shed":                        {living, client.Ambiguous},
		attic.String():                {attic, attic},
		dead.String():                 {dead, dead},
		dead.Short():                  {dead, dead},
		strings.ToUpper(dead.Short()): {dead, dead},
		dead.String()[:12]:            {dead, dead},
		dead.String()[:7]:             {client.NotFound, client.NotFound},
		living.Short():                {client.Ambiguous, client.Ambiguous},
		removed.Short():               {client.NotFound, removed},
		stranger.String():             {client.NotFound, stranger},
		"friend":                      {client.NotFound, stranger},
		"":                            {client.NotFound, client.NotFound},
	} {
		result := func(n client.Node, err error) any {
			if code, ok := errors.AsType[client.Code](err); ok {
				return code
			}
			return n.ID
		}
		if member, exactly := result(f.Member(word)), result(f.Exactly(word)); member != want.member || exactly != want.exactly {
			t.Errorf("find %q: Member returned %v and Exactly returned %v, want %v", word, member, exactly, want)
		}
	}
}
