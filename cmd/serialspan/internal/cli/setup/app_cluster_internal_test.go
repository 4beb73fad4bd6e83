package setup

import (
	"errors"
	"io"
	"net/netip"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/serialspan/serialspan/mesh/identity"
)

func TestRefusedInvitationIsForgottenWithItsOption(t *testing.T) {
	own, ownErr := identity.NewSecret()
	other, otherErr := identity.NewSecret()
	invitation, err := identity.NewInvitation([]netip.AddrPort{netip.MustParseAddrPort("127.0.0.1:51821")})
	if ownErr != nil || otherErr != nil || err != nil {
		t.Fatal(ownErr, otherErr, err)
	}

	command := "sudo serialspan join " + invitation.Text()
	for option, isKept := range map[string]bool{"": false, own.Text(): false, command: true, invitation.Text(): true, command + " --via 127.0.0.1": true} {
		dir := t.TempDir()
		app := appCluster{file: filepath.Join(dir, "cluster.secret"), option: option}
		app.config.Node.StateDir = dir
		if err := app.moveTo(own, io.Discard); err != nil {
			t.Fatal(err)
		}
		if err := app.join(invitationResponse{Version: 1, Invitation: hashOf(invitation), Secret: other.Text()}, io.Discard); err == nil {
			t.Fatal("the app has left its cluster without the option leave")
		}

		if _, err := app.prepare(t.Context(), io.Discard); (err != nil) != isKept {
			t.Errorf("with the option %q, the start returned %v", option, err)
		}
		for _, name := range []string{appClusterFile, appClusterFile + ".copy"} {
			content, err := os.ReadFile(filepath.Join(dir, name))
			if err != nil || strings.Contains(string(content), other.Text()) != isKept {
				t.Errorf("with the option %q, %s is %q (%v); want the other secret in it: %t", option, name, content, err, isKept)
			}
		}
	}
}

// The app has key 2, and no shell in which to run join.
func TestAppTakesANewerSecretOfItsCluster(t *testing.T) {
	first, err := identity.NewSecret()
	if err != nil {
		t.Fatal(err)
	}
	second, secondErr := first.Renewed(2)
	third, thirdErr := first.Renewed(3)
	if secondErr != nil || thirdErr != nil {
		t.Fatal(secondErr, thirdErr)
	}

	const command = "sudo serialspan join ssi1"
	for name, c := range map[string]struct {
		option      string
		admins      []string
		given, want identity.Secret
	}{
		"a newer secret":             {option: third.Text(), admins: []string{"ha"}, given: third, want: third},
		"an invitation":              {option: command, given: third, want: third},
		"an invitation, with admins": {option: command, admins: []string{"ha"}, given: third, want: second},
		"an older secret":            {option: first.Text(), given: first, want: second},
	} {
		app := appCluster{file: filepath.Join(t.TempDir(), "cluster.secret"), option: c.option}
		app.config.Cluster.Admins = c.admins
		if err := errors.Join(app.moveTo(second, io.Discard), app.moveTo(c.given, io.Discard)); err != nil {
			t.Fatal(err)
		}
		if got, err := identity.ReadSecretFile(app.file); err != nil || got != c.want {
			t.Errorf("%s: the app has key %d (%v), want %d", name, got.KeyNumber, err, c.want.KeyNumber)
		}
	}
}
