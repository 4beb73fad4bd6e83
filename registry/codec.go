package registry

import (
	"bytes"
	"cmp"
	"crypto/ed25519"
	"crypto/sha256"
	"errors"
	"fmt"
	"slices"

	"github.com/serialspan/serialspan/mesh/canonical"
	"github.com/serialspan/serialspan/mesh/identity"
	"github.com/serialspan/serialspan/registry/naming"
)

// Sizes in bytes of whole messages.
const (
	// MaxBroadcast is the size of the largest message that Publish returns. It fits into one
	// gossip packet.
	MaxBroadcast = 1000
	// MaxMessage is the size of the largest message that Answer returns. The largest list needs 256 *
	// (63 + 24) bytes, plus a small overhead.
	MaxMessage = 24 << 10

	maxEntry = MaxBroadcast
	maxHint  = 160
)

// ErrMessage is wrapped by errors about messages and digests that are malformed, too large, or not
// signed by their owner. Correct members don't send such messages.
var ErrMessage = errors.New("not a valid registry message")

type messageKind byte

const (
	kindEntry messageKind = 1
	kindList  messageKind = 2
	kindHint  messageKind = 3
	// kindIgnored and all higher kinds are reserved for later versions.
	kindIgnored messageKind = 128
)

// signingContexts are signed together with the message, so that a signature for one kind of message is
// not valid for a different kind.
var signingContexts = map[messageKind]string{
	kindEntry: "serialspan registry entry v1",
	kindList:  "serialspan registry list v1",
	kindHint:  "serialspan registry hint v1",
}

// Version orders the messages of one owner. The zero value is older than all versions.
type Version struct {
	Epoch    uint64 // the owner's boot counter
	Sequence uint64 // number of the entry or list in this epoch, starting at 1
}

// Compare orders versions by epoch and then by sequence.
func (v Version) Compare(other Version) int {
	return cmp.Or(cmp.Compare(v.Epoch, other.Epoch), cmp.Compare(v.Sequence, other.Sequence))
}

// message is a decoded message. It is immutable.
type message struct {
	kind    messageKind
	key     ed25519.PublicKey
	owner   identity.NodeID
	version Version
	wire    []byte // the whole message, as it was received
	hash    [sha256.Size]byte

	device  Device              // set for an entry
	listed  map[string]Version  // set for a list: the entries' versions, by device name
	standby map[string]*Standby // set for a list: the gateways with standby, by device name

	sightings []Sighting // set for a list
}

// compare orders two entries for the same device, or two lists of the same owner.
func (m *message) compare(other *message) int {
	return cmp.Or(m.version.Compare(other.version), bytes.Compare(m.hash[:], other.hash[:]))
}

// topic returns what a message is about. A newer broadcast replaces an older one with the same
// topic.
func (m *message) topic() string {
	if m.kind == kindEntry {
		return "device/" + m.owner.String() + "/" + m.device.Name
	}
	return "devices/" + m.owner.String()
}

// body is an entry's CBOR body.
type body struct {
	Key      []byte `cbor:"1,keyasint"`
	Epoch    uint64 `cbor:"2,keyasint"`
	Sequence uint64 `cbor:"3,keyasint"`
	Device
}

type listBody struct {
	Key       []byte     `cbor:"1,keyasint"`
	Epoch     uint64     `cbor:"2,keyasint"`
	Sequence  uint64     `cbor:"3,keyasint"`
	Names     []listItem `cbor:"4,keyasint"`
	Standby   []Standby  `cbor:"5,keyasint,omitempty"`
	Sightings []Sighting `cbor:"6,keyasint,omitempty"`
}

type listItem struct {
	_        struct{} `cbor:",toarray"`
	Name     string
	Epoch    uint64
	Sequence uint64
}

type hintBody struct {
	Key      []byte `cbor:"1,keyasint"`
	Epoch    uint64 `cbor:"2,keyasint"`
	Sequence uint64 `cbor:"3,keyasint"`
}

var (
	encMode = canonical.Encoder()
	decMode = canonical.Decoder(canonical.Limits{Levels: 8, Elements: maxDevices, Pairs: 64})
)

func encode(v any) []byte {
	out, err := encMode.Marshal(v)
	if err != nil {
		panic("registry: encode: " + err.Error()) // impossible: v has only strings, numbers and bytes
	}
	return out
}

// sign returns a signed message with this body.
func sign(id *identity.Identity, cluster identity.ClusterID, kind messageKind, encoded []byte) []byte {
	wire := make([]byte, 0, 1+len(encoded)+ed25519.SignatureSize)
	wire = append(wire, byte(kind))
	wire = append(wire, encoded...)
	return append(wire, id.Sign(signingContexts[kind], slices.Concat(cluster[:], encoded))...)
}

// verify checks that the owner has signed the message for this cluster.
func (m *message) verify(cluster identity.ClusterID) error {
	encoded := m.wire[1 : len(m.wire)-ed25519.SignatureSize]
	if !identity.Verify(m.key, signingContexts[m.kind], slices.Concat(cluster[:], encoded), m.wire[len(m.wire)-ed25519.SignatureSize:]) {
		return fmt.Errorf("%w: not signed by its owner %s for this cluster", ErrMessage, m.owner.Short())
	}
	return nil
}

// decode decodes a message, and checks everything except the signature. The result does not alias wire.
// For a kind that is reserved for later versions, it returns nil without an error.
func decode(wire []byte) (*message, error) {
	if len(wire) > 0 && messageKind(wire[0]) >= kindIgnored {
		return nil, nil
	}
	if len(wire) < 1+ed25519.SignatureSize {
		return nil, fmt.Errorf("%w: %d bytes", ErrMessage, len(wire))
	}

	m := &message{kind: messageKind(wire[0])}
	encoded := wire[1 : len(wire)-ed25519.SignatureSize]
	var err error
	switch {
	case m.kind == kindEntry && len(wire) <= maxEntry:
		err = m.decodeEntry(encoded)
	case m.kind == kindList && len(wire) <= MaxMessage:
		err = m.decodeList(encoded)
	case m.kind == kindHint && len(wire) <= maxHint:
		var b hintBody
		if err = decMode.Unmarshal(encoded, &b); err == nil {
			err = m.setOwner(b.Key, b.Epoch, b.Sequence)
		}
	default:
		err = fmt.Errorf("kind %d of %d bytes", m.kind, len(wire))
	}
	if err != nil {
		return nil, fmt.Errorf("%w: %v", ErrMessage, err)
	}

	m.wire = bytes.Clone(wire)
	m.hash = sha256.Sum256(wire)
	return m, nil
}

func (m *message) setOwner(key []byte, epoch, sequence uint64) error {
	if len(key) != ed25519.PublicKeySize {
		return fmt.Errorf("identity key of %d bytes", len(key))
	}
	if sequence == 0 {
		return errors.New("sequence 0")
	}
	m.key = ed25519.PublicKey(key)
	m.owner = identity.NodeIDOf(m.key)
	m.version = Version{epoch, sequence}
	return nil
}

func (m *message) decodeEntry(encoded []byte) error {
	var b body
	if err := decMode.Unmarshal(encoded, &b); err != nil {
		return err
	}
	if err := m.setOwner(b.Key, b.Epoch, b.Sequence); err != nil {
		return err
	}
	m.device = b.Device
	return m.device.check()
}

func (m *message) decodeList(encoded []byte) error {
	var b listBody
	if err := decMode.Unmarshal(encoded, &b); err != nil {
		return err
	}
	if err := m.setOwner(b.Key, b.Epoch, b.Sequence); err != nil {
		return err
	}

	m.listed = make(map[string]Version, len(b.Names))
	for i, item := range b.Names {
		v := Version{item.Epoch, item.Sequence}
		switch err := naming.Check(item.Name); {
		case err != nil:
			return err
		case i > 0 && b.Names[i-1].Name >= item.Name:
			return errors.New("names out of order")
		case v.Compare(m.version) >= 0:
			return errors.New("a listed version is not older than the list")
		}
		m.listed[item.Name] = v
	}

	for _, s := range b.Standby {
		// Skip an invalid item, but keep the list. Older members keep a list whatever this field
		// contains, so if this member refused the list, the registries would never become equal.
		if s.check() != nil {
			continue
		}
		if m.standby == nil {
			m.standby = make(map[string]*Standby)
		}
		m.standby[s.Name] = &s
	}

	m.sightings = validSightings(b.Sightings)
	return nil
}
