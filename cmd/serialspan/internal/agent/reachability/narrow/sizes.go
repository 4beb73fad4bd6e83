package narrow

import (
	"cmp"
	"context"
	"slices"
	"strings"
	"sync"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/mesh"
)

// sizesAtOnce is how many paths are tried at the same time. Each try sends some datagrams of
// full size at once.
const sizesAtOnce = 8

// Sizes measures the paths to all members, suspect or not.
func (n *Paths) Sizes(ctx context.Context) []client.PathSize {
	all := []client.PathSize{}
	var mu sync.Mutex // guards all
	var trying sync.WaitGroup
	room := make(chan struct{}, sizesAtOnce)
	for _, m := range n.config.Mesh.Members() {
		if m.Self || m.State == mesh.Left || m.Path == "" {
			continue
		}
		trying.Go(func() {
			select {
			case room <- struct{}{}:
				defer func() { <-room }()
			case <-ctx.Done():
				return
			}
			s, err := n.config.Mesh.TryPathSize(ctx, m.ID)
			if err != nil {
				return // it has no path any more
			}
			mu.Lock()
			defer mu.Unlock()
			all = append(all, client.PathSize{
				Node: m.Name, ID: m.ID, Path: s.Path, Endpoint: s.Endpoint,
				Data: s.Data, Full: s.Full, There: s.There, Back: s.Back, Headers: s.Headers, MTU: s.MTU, Seen: s.Seen, Translated: s.Translated, TooOld: s.TooOld,
			})
		})
	}
	trying.Wait()
	slices.SortFunc(all, func(x, y client.PathSize) int { return cmp.Or(strings.Compare(x.Node, y.Node), x.ID.Compare(y.ID)) })
	return all
}
