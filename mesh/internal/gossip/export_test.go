package gossip

import (
	"errors"

	"github.com/serialspan/serialspan/mesh/identity"
)

// Announce tells another member that the members of these records are alive.
func (g *Gossip) Announce(to identity.NodeID, records [][]byte) error {
	for _, meta := range records {
		r, err := g.cfg.Verify(meta)
		if err != nil {
			return errors.New("a record is not valid")
		}
		g.transport.write(to, aliveMessage(r, meta, g.cfg.Address(r.ID)))
	}
	return nil
}
