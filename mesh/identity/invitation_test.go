package identity_test

import (
	"encoding/hex"
	"errors"
	"fmt"
	"net/netip"
	"reflect"
	"strings"
	"testing"

	"github.com/serialspan/serialspan/mesh/identity"
)

func newInvitation(t testing.TB, addrs ...string) identity.Invitation {
	t.Helper()
	var all []netip.AddrPort
	for _, a := range addrs {
		all = append(all, netip.MustParseAddrPort(a))
	}
	i, err := identity.NewInvitation(all)
	if err != nil {
		t.Fatal(err)
	}
	return i
}

// An invitation still parses after the changes that retyping, pasting and mail programs typically make.
func TestInvitationToleratesFormatting(t *testing.T) {
	i := newInvitation(t, "192.168.1.5:51821", "203.0.113.7:4000", "[2001:db8::1]:51821")
	text := i.Text()

	for name, pasted := range map[string]string{
		"as printed":               text,
		"in upper case":            strings.ToUpper(text),
		"with dashes":              text[:10] + "-" + text[10:20] + "-" + text[20:],
		"over two lines":           " " + text[:40] + "\r\n  " + text[40:] + "\n",
		"with the command":         "$ sudo serialspan join " + text,
		"with words after it":      "here it is: " + text + " (good once)",
		"with a full stop":         text + ".",
		"with digits for letters":  "ssi1" + strings.NewReplacer("o", "0", "l", "1", "b", "8").Replace(text[4:]),
		"with a word joined to it": text + "abc",
	} {
		if have, err := identity.ParseInvitation(pasted); err != nil || !reflect.DeepEqual(have, i) {
			t.Errorf("%s: ParseInvitation = %v, %v; want %v", name, have, err, i)
		}
	}

	if short := newInvitation(t, "192.168.1.5:51821", "10.0.0.7:51821").Text(); len(short) > 56 {
		t.Errorf("the invitation has %d characters, want at most 56 so that the command fits in 80 columns", len(short))
	}
}

// Every single-character typo is either detected or harmless. A typo in the last character can be harmless,
// because some of its bits are unused.
func TestInvitationTyposAreDetected(t *testing.T) {
	i := newInvitation(t, "192.168.1.5:51821")
	text := i.Text()

	for at := range text {
		for name, wrong := range map[string]string{
			"another letter": text[:at] + string("ab"[min(1, strings.Count(text[at:at+1], "a"))]) + text[at+1:],
			"one missing":    text[:at] + text[at+1:],
		} {
			if wrong == text {
				continue
			}

			have, err := identity.ParseInvitation(wrong)
			if err == nil && at == len(text)-1 && reflect.DeepEqual(have, i) {
				continue
			}
			if !errors.Is(err, identity.ErrInvitation) || strings.Contains(err.Error(), text[4:12]) {
				t.Errorf("%s at %d: got %v, want an ErrInvitation that does not quote the text", name, at, err)
			}
		}
	}
}

func TestInvitationGolden(t *testing.T) {
	i, err := identity.ParseInvitation(goldenInvitation)
	if err != nil {
		t.Fatal(err)
	}

	joinKey := i.Key.JoinKey()
	if got := i.Text(); got != goldenInvitation {
		t.Errorf("text = %s, want %s", got, goldenInvitation)
	}
	if got := hex.EncodeToString(i.Key.Cluster[:]); got != goldenInvitationCluster {
		t.Errorf("cluster = %s, want %s", got, goldenInvitationCluster)
	}
	if got := hex.EncodeToString(joinKey[:]); got != goldenInvitationJoinKey {
		t.Errorf("join key = %s, want %s", got, goldenInvitationJoinKey)
	}
	if got, want := fmt.Sprint(i.Addrs), "[192.0.2.1:51821 [2001:db8::2]:4000]"; got != want {
		t.Errorf("addresses = %s, want %s", got, want)
	}
}

func TestInvitationNotPrinted(t *testing.T) {
	i := newInvitation(t, "192.168.1.5:51821")
	if shown := fmt.Sprintf("%v %+v %#v", i, i, i); strings.Contains(shown, i.Text()[8:20]) || !strings.Contains(shown, "192.168.1.5") {
		t.Errorf("the invitation is formatted as %q, want its address but not its key", shown)
	}
}

// FuzzParseInvitation checks that parsing never panics, and that every parsed invitation survives a round trip.
func FuzzParseInvitation(f *testing.F) {
	f.Add(newInvitation(f, "192.168.1.5:51821", "[2001:db8::1]:1").Text())
	f.Add("ssi1" + strings.Repeat("a", 200))
	f.Fuzz(func(t *testing.T, text string) {
		i, err := identity.ParseInvitation(text)
		if err != nil {
			if !errors.Is(err, identity.ErrInvitation) {
				t.Fatal(err)
			}
			return
		}
		if again, err := identity.ParseInvitation(i.Text()); err != nil || !reflect.DeepEqual(again, i) || len(i.Addrs) > identity.MaxInvitationAddrs {
			t.Fatalf("round trip = %v, %v; want %v, with at most MaxInvitationAddrs addresses", again, err, i)
		}
	})
}
