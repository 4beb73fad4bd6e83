package identity_test

import (
	"errors"
	"strings"
	"testing"

	"github.com/serialspan/serialspan/mesh/identity"
)

// A secret or an invitation in the format of a newer release is rejected with ErrLater.
func TestNewerFormatIsRejected(t *testing.T) {
	letters := strings.Repeat("abcd2345", 8)
	for text, later := range map[string]bool{
		"ssp2" + letters: true, "SSP3" + letters: true, "ssp1" + letters: false, "ssi2" + letters: false, "garage": false, "": false,
	} {
		if _, err := identity.ParseSecret(text); !errors.Is(err, identity.ErrSecret) || errors.Is(err, identity.ErrLater) != later {
			t.Errorf("ParseSecret(%q) = %v, want ErrSecret (and ErrLater: %v)", text, err, later)
		}
	}
	for text, later := range map[string]bool{
		"join ssi2" + letters: true, "ssi1" + letters: false, "ssi2.garage.example.net": false, "ssi2": false,
	} {
		if _, err := identity.ParseInvitation(text); !errors.Is(err, identity.ErrInvitation) || errors.Is(err, identity.ErrLater) != later {
			t.Errorf("ParseInvitation(%q) = %v, want ErrInvitation (and ErrLater: %v)", text, err, later)
		}
	}
}
