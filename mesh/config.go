package mesh

import (
	"cmp"
	"context"
	"log/slog"
	"net"
	"net/netip"
	"time"

	"github.com/serialspan/serialspan/mesh/identity"
	"github.com/serialspan/serialspan/mesh/internal/paths"
	"github.com/serialspan/serialspan/mesh/internal/tunnel"
	"github.com/serialspan/serialspan/mesh/internal/underlay"
)

// DefaultForgetAfter outlasts a long weekend without power.
const DefaultForgetAfter = 7 * 24 * time.Hour

// Socket is the node's UDP socket; ListenUDP opens the real one.
type Socket interface {
	paths.Socket
	Close() error
}

// KubeSpan follows the KubeSpan of this host; *kubespan.Reader is the real one.
type KubeSpan = paths.KubeSpan

// RelayMode says whether this node passes messages on for members that cannot reach each other.
type RelayMode = paths.RelayMode

// The relay modes.
const (
	RelayAuto = paths.RelayAuto // as soon as it has direct paths to two members
	RelayOn   = paths.RelayOn
	RelayOff  = paths.RelayOff
)

// ListenUDP opens the node's UDP socket at "HOST:PORT"; an empty host means
// all addresses of both families, port 0 any free port.
func ListenUDP(address string) (Socket, error) {
	s, err := underlay.Listen(address)
	if err != nil {
		return nil, err
	}
	return s, nil
}

// Config is what a Mesh needs. Store, Secret, Name and Socket must be set.
type Config struct {
	Store  *Store          // open; the caller closes it after Run
	Secret identity.Secret // of the cluster
	Name   string          // this node's name for people, see roster.ValidName
	Socket Socket          // open; the caller closes it after Run

	// OtherBoard says that the state directory was made on another board. This process then yields
	// to one with the same identity that does not say so. Default: it was not, or nobody knows.
	OtherBoard bool
	// Version is the software version that others see; default none.
	Version string
	// Join are addresses to join through, "HOST[:PORT]" or the URL of a WebSocket; default none. Names
	// are resolved again at each try.
	Join []string
	// Advertise are addresses, besides those of the interfaces, at which
	// others may try to reach this node; default none.
	Advertise []netip.AddrPort
	// Protocols are the stream protocols that Accept will be called for;
	// default none.
	Protocols []string
	// KeptProtocols are the protocols whose streams leave their connection open for a day, so that the
	// next stream needs no handshake. Both members must list them. Default: none; a connection ends
	// after 30 s without traffic.
	KeptProtocols []string
	// Admit says who may be a member besides holding the secret (admission:
	// allowlist); default everybody. It must not block.
	Admit func(identity.NodeID) bool
	// Admins are the nodes whose removals of others are honoured here, and, if
	// there are any, the only ones whose new secrets are taken. Asked again and
	// again; it must not block. Default: none.
	Admins func() []identity.NodeID
	// OnSecret is told the cluster secret when another is in use than before.
	// Calls do not overlap; the mesh goes on when it returns. Default: nothing.
	OnSecret func(identity.Secret)
	// OnRemoved is told of a member that was removed, a moment before its
	// connections are closed: its streams should be ended. It must not block
	// for long. Default: nothing.
	OnRemoved func(identity.NodeID)
	// LAN finds members on the same link by a multicast beacon; default off.
	// It opens sockets of its own.
	LAN bool
	// Relay says whether this node passes messages on for others; default
	// RelayAuto.
	Relay RelayMode
	// Metered says that this node's line is paid by the byte. Then it relays for nobody, whatever
	// Relay says, and it and the others send each other less while nothing happens. Default: off.
	Metered bool
	// Hub offers this node as the hub of the members that join through it. It implies RelayOn, and
	// is ignored with Metered or Ephemeral. Default: off.
	Hub bool
	// KnownHubs has JoinStatus.Proven of an earlier run, by join address. With it, a node follows its hubs
	// even if they are down when it starts. Default: none.
	KnownHubs map[string]identity.NodeID
	// Ephemeral says that this node's identity is short-lived. Other members forget it soon after it has
	// gone. It relays for nobody, whatever Relay says, and never hands out or rotates the secret. Default: off.
	Ephemeral bool
	// WebSocket is the way through networks that pass only HTTPS.
	WebSocket WebSocket
	// KubeSpan follows the KubeSpan of this host; Run runs it. Default: none is
	// looked for, and none used.
	KubeSpan KubeSpan
	// ForgetAfter is how long a member may be gone before it is forgotten, or on a hub
	// becomes Member.Dormant; default DefaultForgetAfter.
	ForgetAfter time.Duration
	// OnBroadcast gets every message of Broadcast from other members, at least
	// once each; it must not block or keep the message. Default: ignored.
	OnBroadcast func(message []byte)
	// Known reports whether a message of Broadcast would tell this node nothing:
	// it is then neither told nor passed on. It must be quick. Default: nothing
	// is known.
	Known func(message []byte) bool
	// Digest stands for what should be the same on all members; it must be
	// quick. Default: nothing is compared.
	Digest func() [8]byte
	// OnDiffer is told of a member whose Digest is another; it must not block.
	// Default: ignored.
	OnDiffer func(identity.NodeID)
	// Addresses returns this host's own addresses; default those of the
	// network interfaces that are up. If it is set, no member counts as on the same link.
	Addresses func() ([]netip.Addr, error)
	// Resolve looks a host name up; default net.DefaultResolver.
	Resolve func(ctx context.Context, host string) ([]netip.Addr, error)
	// Wall is the wall clock: shown to people as skew, and watched for going
	// back, which needs a new WireGuard key. Default time.Now, which WireGuard uses.
	Wall func() time.Time
	// NewDevice makes the WireGuard device; for package meshtest. Default: wireguard-go's.
	NewDevice tunnel.NewDevice
	// Logger; nil discards.
	Logger *slog.Logger
}

func (c Config) withDefaults() Config {
	c.Logger = cmp.Or(c.Logger, slog.New(slog.DiscardHandler))
	if c.Metered || c.Ephemeral {
		c.Relay = RelayOff
		c.Hub = false
	}
	if c.Hub {
		c.Relay = RelayOn
	}
	if c.ForgetAfter <= 0 {
		c.ForgetAfter = DefaultForgetAfter
	}
	if c.Admit == nil {
		c.Admit = func(identity.NodeID) bool { return true }
	}
	if c.Admins == nil {
		c.Admins = func() []identity.NodeID { return nil }
	}
	if c.OnSecret == nil {
		c.OnSecret = func(identity.Secret) {}
	}
	if c.OnRemoved == nil {
		c.OnRemoved = func(identity.NodeID) {}
	}
	if c.Known == nil {
		c.Known = func([]byte) bool { return false }
	}
	if c.OnBroadcast == nil {
		c.OnBroadcast = func([]byte) {}
	}
	if c.Wall == nil {
		c.Wall = time.Now
	}
	if c.Addresses == nil {
		c.Addresses = paths.InterfaceAddresses
	}
	if c.Resolve == nil {
		c.Resolve = func(ctx context.Context, host string) ([]netip.Addr, error) {
			return net.DefaultResolver.LookupNetIP(ctx, "ip", host)
		}
	}
	return c
}
