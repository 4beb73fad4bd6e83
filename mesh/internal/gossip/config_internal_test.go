package gossip

import (
	"context"
	"net"
	"net/netip"
	"reflect"
	"testing"

	"github.com/serialspan/serialspan/mesh/identity"
	"github.com/serialspan/serialspan/mesh/internal/memnet"
)

// required returns a Config with only the required fields set.
func required(self identity.NodeID) Config {
	return Config{
		Self:         self,
		Address:      func(identity.NodeID) netip.Addr { return netip.Addr{} },
		Label:        "label",
		Key:          [32]byte{1},
		Meta:         func() []byte { return nil },
		Verify:       func([]byte) (Record, error) { return Record{ID: self}, nil },
		Packets:      memnet.New(memnet.Config{}).Conn(memnet.AddrOf(self)),
		Addr:         memnet.AddrOf,
		NodeOf:       memnet.NodeOf,
		DialStream:   func(context.Context, identity.NodeID) (net.Conn, error) { return nil, net.ErrClosed },
		AcceptStream: func(context.Context) (net.Conn, identity.NodeID, error) { return nil, self, net.ErrClosed },
	}
}

// TestConfigDefaults uses reflection to check that every Config field is either required or has a default.
func TestConfigDefaults(t *testing.T) {
	required := required(identity.NodeID{1})
	full, err := required.withDefaults()
	if err != nil {
		t.Fatal(err)
	}

	v := reflect.ValueOf(full)
	for i := range v.NumField() {
		if name := v.Type().Field(i).Name; v.Field(i).IsZero() {
			t.Errorf("%s has no default", name)
		}
	}

	for i := range reflect.TypeFor[Config]().NumField() {
		field := reflect.TypeFor[Config]().Field(i)
		c := required
		v := reflect.ValueOf(&c).Elem().Field(i)
		if v.IsZero() {
			continue // this field is optional
		}
		v.SetZero()
		if _, err := c.withDefaults(); err == nil {
			t.Errorf("a Config without %s was accepted, want an error", field.Name)
		}
	}
}
