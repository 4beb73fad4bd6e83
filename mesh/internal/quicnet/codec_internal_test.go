package quicnet

import (
	"crypto/tls"
	"crypto/x509"
	"encoding/binary"
	"encoding/hex"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/serialspan/serialspan/mesh/identity"
)

func TestHeaderGolden(t *testing.T) {
	got, err := appendHeader(nil, "session")
	if err != nil {
		t.Fatal(err)
	}
	want, err := os.ReadFile(filepath.Join("testdata", "header_session.hex"))
	if err != nil {
		t.Fatal(err)
	}
	if hex.EncodeToString(got) != strings.TrimSpace(string(want)) {
		t.Errorf("header is %x, want %s", got, want)
	}
}

func FuzzHeader(f *testing.F) {
	good, _ := appendHeader(nil, "session")
	f.Add(good)
	f.Add(make([]byte, headerSize))
	f.Fuzz(func(t *testing.T, b []byte) {
		if len(b) < headerSize {
			return
		}
		name, err := parseHeader([headerSize]byte(b))
		if err != nil {
			return
		}
		again, err := appendHeader(nil, name)
		if err != nil {
			t.Fatalf("parsed %q, not encodable: %v", name, err)
		}
		if back, err := parseHeader([headerSize]byte(again)); err != nil || back != name {
			t.Fatalf("round trip = %q, %v; want %q", back, err, name)
		}
	})
}

// FuzzAge checks that a stream header counts as late unless its age is within 15 s of the connection's real age of
// one day.
func FuzzAge(f *testing.F) {
	const day = 24 * 60 * 60
	for _, seconds := range []uint32{0, day - 16, day - 9, day, day + 9, day + 16, 1<<32 - 1} { // 9 s per day is a clock drift of 100 ppm
		f.Add(seconds)
	}
	f.Fuzz(func(t *testing.T, seconds uint32) {
		synctest.Test(t, func(t *testing.T) {
			c := &connection{since: time.Now()}
			time.Sleep(day * time.Second)
			isLate := c.isLate([ageSize]byte(binary.BigEndian.AppendUint32(nil, seconds)))
			if isLate != (seconds < day-15 || seconds > day+15) {
				t.Errorf("isLate(%d s) after a day = %v, want %v", seconds, isLate, !isLate)
			}
		})
	})
}

func FuzzRoundName(f *testing.F) {
	for _, s := range []string{"1-1-00000000", "ff-0-01020304", "", "--", "1-2-00000000", "01-1-00000000", "10000000000000000-1-00000000"} {
		f.Add(s)
	}
	f.Fuzz(func(t *testing.T, s string) {
		round, floor, acceptor, err := parseRoundName(s)
		if err == nil && (roundName(round, floor, acceptor) != s || floor > round) {
			t.Fatalf("parseRoundName accepted %q as round %d and floor %d, want an error", s, round, floor)
		}
	})
}

func TestParseRoundName(t *testing.T) {
	round, floor, acceptor, err := parseRoundName("ff-10-0102030a")
	if err != nil {
		t.Errorf("parseRoundName: %v", err)
	}
	if round != 255 || floor != 16 || acceptor != (tag{1, 2, 3, 10}) {
		t.Errorf("got round %d, floor %d, tag %x; want 255, 16, 0102030a", round, floor, acceptor)
	}

	for _, s := range []string{
		"", "1-0", "1-2-00000000", "01-1-00000000", "A-1-00000000", "+1-1-00000000",
		"1-1-1", "1-1-0000000A", "1-1-0000000g", "g-1-00000000", "1-1-00000000-1",
	} {
		if _, _, _, err := parseRoundName(s); err == nil {
			t.Errorf("parseRoundName(%q) succeeded, want an error", s)
		}
	}
}

// Certificates must not depend on the system clock. They are valid at any date, and crypto/tls is never given the
// real time.
func TestCertificateIsIndependentOfTheClock(t *testing.T) {
	own := newInstance()
	c, err := certificate(identity.FromSeed([32]byte{1}), own)
	if err != nil {
		t.Fatal(err)
	}
	parsed, err := x509.ParseCertificate(c.Certificate[0])
	if err != nil {
		t.Fatal(err)
	}

	for _, year := range []int{1970, 2016, 2100, 9999} {
		at := time.Date(year, 2, 3, 0, 0, 0, 0, time.UTC)
		if at.Before(parsed.NotBefore) || at.After(parsed.NotAfter) {
			t.Errorf("the certificate is not valid in %d", year)
		}
	}
	if instanceOf(parsed) != own {
		t.Errorf("the certificate's instance is %x, want %x", instanceOf(parsed), own)
	}

	a, b := baseTLS(c).Time(), baseTLS(c).Time()
	if !a.Equal(b) || a.Equal(time.Now()) {
		t.Errorf("the TLS clock returned %v and %v, want a fixed time", a, b)
	}
	if !baseTLS(c).SessionTicketsDisabled || baseTLS(c).ClientSessionCache != nil {
		t.Error("TLS session resumption is enabled, want it disabled because it depends on the clock")
	}
}

// verifyPeer requires exactly one certificate with the expected key, and ignores its dates.
func TestVerifyPeer(t *testing.T) {
	mine, other := identity.FromSeed([32]byte{1}), identity.FromSeed([32]byte{2})
	leaf := func(id *identity.Identity) *x509.Certificate {
		c, err := certificate(id, instance{0x40})
		if err != nil {
			t.Fatal(err)
		}
		parsed, err := x509.ParseCertificate(c.Certificate[0])
		if err != nil {
			t.Fatal(err)
		}
		return parsed
	}

	dated := leaf(mine)
	dated.NotBefore, dated.NotAfter = time.Date(2090, 1, 1, 0, 0, 0, 0, time.UTC), time.Date(2001, 1, 1, 0, 0, 0, 0, time.UTC)
	keyless := leaf(mine)
	keyless.PublicKey = nil

	rows := []struct {
		name  string
		certs []*x509.Certificate
		ok    bool
	}{
		{"right", []*x509.Certificate{leaf(mine)}, true},
		{"right, dates absurd", []*x509.Certificate{dated}, true},
		{"another's", []*x509.Certificate{leaf(other)}, false},
		{"another's, then ours", []*x509.Certificate{leaf(other), leaf(mine)}, false},
		{"ours, then another's", []*x509.Certificate{leaf(mine), leaf(other)}, false},
		{"no Ed25519 key", []*x509.Certificate{keyless}, false},
		{"none", nil, false},
	}

	for _, row := range rows {
		t.Run(row.name, func(t *testing.T) {
			err := verifyPeer(tls.ConnectionState{PeerCertificates: row.certs}, mine.ID())
			if (err == nil) != row.ok {
				t.Errorf("verifyPeer = %v, want success: %v", err, row.ok)
			}
		})
	}
}
