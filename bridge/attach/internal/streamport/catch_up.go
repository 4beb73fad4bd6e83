package streamport

import "github.com/serialspan/serialspan/bridge/session"

// catchUp lets a member of a group fall further behind after an outage. The owner then sends its whole buffer as fast
// as the network allows, which can be much faster than a client reads. The zero value allows only maxBacklog.
type catchUp struct {
	isActive bool
	left     int // how many more bytes may come from the owner's buffer
}

func (c *catchUp) begin() { *c = catchUp{isActive: true, left: session.MaxBuffer} }

// noteBytes records n bytes for a member whose backlog has the given size.
func (c *catchUp) noteBytes(n, backlog int) {
	if c.left == 0 && backlog == 0 {
		c.isActive = false
	}
	c.left = max(0, c.left-n)
}

// backlogLimit returns the size of the backlog above which the member is disconnected.
func (c *catchUp) backlogLimit() int {
	if c.isActive {
		return maxBacklog + session.MaxBuffer
	}
	return maxBacklog
}

// StatusChanged implements use.StatusObserver. It prepares the members for the bytes that follow an outage.
func (g *group) StatusChanged() {
	g.sharing.mu.Lock()
	u := g.use // join holds the lock until it has set the field
	g.sharing.mu.Unlock()
	if u.View().Failure == nil || !u.HasSession() {
		return
	}

	g.sharing.mu.Lock()
	defer g.sharing.mu.Unlock()
	g.catchUp.begin()
	for _, m := range g.members {
		m.catchUp.begin()
	}
}
