package registry

import (
	"errors"
	"fmt"
	"maps"
	"sync"

	"github.com/serialspan/serialspan/mesh/identity"
)

// The limits of a registry. They are needed because a malicious member can invent any number of owners
// and devices. The worst case is about maxEntries * maxEntry = 8 MB.
const (
	maxDevices      = 256            // devices that one owner may publish
	maxOwnerEntries = 2 * maxDevices // entries of one owner; old and new entries coexist until its new list arrives
	maxOwners       = 4096           // the same as the limit of the roster
	maxEntries      = 8192           // entries of all owners
)

// ErrFull is wrapped by the error of Merge if a valid message was dropped because the
// registry is full. To make room for a member, owners that are not members are dropped
// first.
var ErrFull = errors.New("the registry is full")

// Config configures a Registry. Identity is required.
type Config struct {
	// Identity signs the messages of this host.
	Identity *identity.Identity
	// Cluster is the cluster whose messages are signed and accepted.
	Cluster identity.ClusterID
	// NodeName is this host's name, for queries and tables.
	NodeName string
	// Refuse reports whether to ignore the messages of an owner. It must not block or call the
	// registry. Default: none are ignored.
	Refuse func(owner identity.NodeID) bool
	// IsLeaf says that this host has mesh.leaf. It then lists and finds only its own devices. It still stores and passes
	// on the messages of other owners, unless Refuse rejects them.
	IsLeaf bool
}

// MemberView is what the registry needs to know about a member.
type MemberView struct {
	Name  string
	Alive bool
	// IsCutOffLeaf is true for a leaf while no hub responds. Other members may be unable to supply its devices.
	IsCutOffLeaf bool
	// IsStoppedHub is true for a hub that has stopped cleanly. Its sessions have ended, but its sites do not publish that.
	IsStoppedHub bool
}

// Message is a signed message to broadcast, of at most MaxBroadcast bytes. A newer message
// replaces an older one with the same Topic.
type Message struct {
	Topic string
	Wire  []byte
}

// Outcome says what Merge did with a message.
type Outcome int

const (
	// Unchanged means that the registry already had this message, or a newer one. Do not forward it.
	Unchanged Outcome = iota
	// Changed means that the message was new. Forward it.
	Changed
	// Behind means that the message is a hint that the owner has a newer list than this registry. Fetch
	// the list by exchanging digests, and forward the message. Merge returns Behind once for each
	// version.
	Behind
	// Foreign means that the message has this host's own signature, but this process did not create it.
	// It comes from an earlier start with a larger epoch, or from a clone with the same identity. The
	// message was dropped.
	Foreign
)

// Merged is the result of Merge.
type Merged struct {
	Outcome Outcome
	Owner   identity.NodeID // the signer of the message
	Topic   string          // the same as Message.Topic
}

// Registry is one host's copy of the messages of all owners. It is safe for concurrent use. One mutex
// guards everything, and no call blocks for long.
type Registry struct {
	cfg  Config
	self identity.NodeID

	mu       sync.Mutex
	owners   map[identity.NodeID]*owner
	names    map[string]map[identity.NodeID]*storedEntry // entries by device name and owner
	root     *[32]byte                                   // cached result of Root; nil if it must be recomputed
	entries  int                                         // number of entries of all owners
	members  map[identity.NodeID]MemberView
	own      ownState
	watchers map[chan struct{}]struct{}

	replacedBy map[identity.NodeID]identity.NodeID // see Replacements
}

// owner holds the messages of one owner.
type owner struct {
	list    *message                // nil until a list has arrived
	entries map[string]*storedEntry // by device name
	hinted  Version                 // version of the newest list, according to hints
	sum     *[8]byte                // cached result of digest; nil if it must be recomputed
}

// storedEntry is an entry that the registry keeps.
type storedEntry struct {
	*message
	// isReplaced is true if the entry is no longer live, because the owner's list names a different
	// version that has not arrived yet. This entry is kept until then, so that the name keeps
	// resolving.
	isReplaced bool
	// lastUsable is the last entry in which the device was usable. It is nil if the device is usable
	// now, or if this registry has never had such an entry.
	lastUsable *message
	// unpublished is the newer state that ShowUnpublished has set, or nil. It is not signed and is never sent.
	unpublished *message
}

// New returns an empty registry. It panics if cfg has no identity.
func New(cfg Config) *Registry {
	if cfg.Identity == nil {
		panic("registry: Config.Identity is nil")
	}
	r := &Registry{
		cfg:      cfg,
		self:     cfg.Identity.ID(),
		owners:   make(map[identity.NodeID]*owner),
		names:    make(map[string]map[identity.NodeID]*storedEntry),
		watchers: make(map[chan struct{}]struct{}),
	}
	r.own.bodies = make(map[string][]byte)
	r.own.earlier.entries = make(map[string]*storedEntry)
	return r
}

// Merge puts a message of any owner into the registry. It does not keep wire. The error
// wraps ErrMessage if the message is not valid, and ErrFull if there is no room for it.
func (r *Registry) Merge(wire []byte) (Merged, error) {
	m, err := decode(wire)
	if m == nil {
		if err != nil {
			err = fmt.Errorf("merge registry message: %w", err)
		}
		return Merged{}, err
	}

	if m.owner == r.self {
		r.keepEarlier(m)
	}

	result := Merged{Owner: m.owner, Topic: m.topic()}
	// Most broadcasts arrive several times, and verifying a signature is slow. So first check whether
	// the message is new.
	if !r.isNew(m) {
		return result, nil
	}
	if err := m.verify(r.cfg.Cluster); err != nil {
		return result, fmt.Errorf("merge registry message: %w", err)
	}

	r.mu.Lock()
	defer r.mu.Unlock()
	if !r.isNewLocked(m) {
		return result, nil
	}
	if m.owner == r.self {
		result.Outcome = Foreign
		return result, nil
	}

	o, err := r.makeRoom(m)
	if err != nil {
		return result, fmt.Errorf("merge %s of %s: %w", m.topic(), m.owner.Short(), err)
	}

	result.Outcome = Changed
	switch m.kind {
	case kindEntry:
		r.putEntry(o, m)
	case kindList:
		r.putList(o, m)
	case kindHint:
		o.hinted = m.version
		result.Outcome = Behind
	}
	return result, nil
}

// Knows reports whether the registry has a message already, or a newer one. It does not
// check the signature. It returns false for a malformed message.
func (r *Registry) Knows(wire []byte) bool {
	m, err := decode(wire)
	return err == nil && m != nil && !r.isNew(m)
}

func (r *Registry) isNew(m *message) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.isNewLocked(m)
}

// isNewLocked reports whether m would change the state.
func (r *Registry) isNewLocked(m *message) bool {
	if r.cfg.Refuse != nil && r.cfg.Refuse(m.owner) {
		return false
	}
	if m.owner == r.self {
		return m.version.Compare(r.own.version) > 0
	}

	o := r.owners[m.owner]
	if o == nil {
		return true
	}
	switch m.kind {
	case kindEntry:
		have := o.entries[m.device.Name]
		isNewer := have == nil || have.isReplaced || have.compare(m) < 0
		return o.isLive(m) && isNewer
	case kindList:
		return o.list == nil || o.list.compare(m) < 0
	default:
		return m.version.Compare(o.hinted) > 0 && (o.list == nil || m.version.Compare(o.list.version) > 0)
	}
}

// isLive reports whether an entry is live, by the rule in the package comment.
func (o *owner) isLive(entry *message) bool {
	if o.list == nil || o.list.version.Compare(entry.version) < 0 {
		return true
	}
	listed, ok := o.list.listed[entry.device.Name]
	return ok && listed == entry.version
}

// makeRoom returns the owner of m, after making sure that there is room for m.
func (r *Registry) makeRoom(m *message) (*owner, error) {
	o := r.owners[m.owner]
	adds := m.kind == kindEntry && (o == nil || o.entries[m.device.Name] == nil)
	if o != nil && adds && len(o.entries) >= maxOwnerEntries {
		return nil, fmt.Errorf("%w: %d devices of one owner", ErrFull, len(o.entries))
	}

	full := func() bool {
		hasNoRoomForOwner := o == nil && len(r.owners) >= maxOwners
		hasNoRoomForEntry := adds && r.entries >= maxEntries
		return hasNoRoomForOwner || hasNoRoomForEntry
	}
	if _, member := r.members[m.owner]; full() && member {
		r.dropNonMembers()
	}
	if full() && m.owner != r.self { // this host's own devices are always accepted
		return nil, fmt.Errorf("%w: %d owners, %d devices", ErrFull, len(r.owners), r.entries)
	}

	if o == nil {
		o = &owner{entries: make(map[string]*storedEntry)}
		r.owners[m.owner] = o
	}
	return o, nil
}

// Forget drops all messages of an owner.
func (r *Registry) Forget(id identity.NodeID) {
	r.mu.Lock()
	defer r.mu.Unlock()
	o := r.owners[id]
	if o == nil || id == r.self {
		return
	}
	for name := range o.entries {
		r.dropEntry(id, o, name)
	}
	delete(r.owners, id)
	r.root = nil
	r.signal()
}

// dropNonMembers drops all owners that are not members.
func (r *Registry) dropNonMembers() {
	for id, o := range r.owners {
		if _, member := r.members[id]; member || id == r.self {
			continue
		}
		for name := range o.entries {
			r.dropEntry(id, o, name)
		}
		delete(r.owners, id)
		r.root = nil
	}
}

func (r *Registry) putEntry(o *owner, m *message) {
	name := m.device.Name
	h := &storedEntry{message: m}
	if previous := o.entries[name]; previous == nil {
		r.entries++
	} else {
		h.lastUsable = lastUsableAfter(previous, m)
	}

	for _, other := range o.entries { // share the map to save memory: most devices of a host have the same labels
		if maps.Equal(other.device.Labels, m.device.Labels) {
			m.device.Labels = other.device.Labels
			break
		}
	}

	o.entries[name] = h
	r.changed(o)
	if r.cfg.IsLeaf && m.owner != r.self {
		return
	}
	if r.names[name] == nil {
		r.names[name] = make(map[identity.NodeID]*storedEntry)
	}
	r.names[name][m.owner] = h
}

func (r *Registry) putList(o *owner, m *message) {
	o.list = m
	for name, h := range o.entries {
		_, named := m.listed[name]
		// A replaced entry never becomes live again, even if a later list names its version, because
		// other registries have dropped it.
		h.isReplaced = h.isReplaced || !o.isLive(h.message)
		if h.isReplaced && !named {
			r.dropEntry(m.owner, o, name)
		}
	}
	r.changed(o)
}

func (r *Registry) dropEntry(id identity.NodeID, o *owner, name string) {
	delete(o.entries, name)
	r.entries--
	delete(r.names[name], id)
	if len(r.names[name]) == 0 {
		delete(r.names, name)
	}
}

func (r *Registry) changed(o *owner) {
	o.sum = nil
	r.root = nil
	r.signal()
}

// SetMembers sets the members of the cluster. This host always counts as alive, and need not be among
// them. The map is copied.
func (r *Registry) SetMembers(members map[identity.NodeID]MemberView) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if maps.Equal(r.members, members) {
		return
	}
	r.members = maps.Clone(members)
	r.signal()
}

// Watch returns a channel that receives a value when the results of Devices or Resolve may have
// changed. Changes in quick succession produce only one value. The channel is never closed. The caller
// must call stop when it no longer reads from the channel.
func (r *Registry) Watch() (changes <-chan struct{}, stop func()) {
	ch := make(chan struct{}, 1)
	r.mu.Lock()
	defer r.mu.Unlock()
	r.watchers[ch] = struct{}{}
	return ch, func() {
		r.mu.Lock()
		defer r.mu.Unlock()
		delete(r.watchers, ch)
	}
}

func (r *Registry) signal() {
	for ch := range r.watchers {
		select {
		case ch <- struct{}{}:
		default:
		}
	}
}
