package setup

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/cmd/serialspan/internal/agent/state"
	"github.com/serialspan/serialspan/configs"
	"github.com/serialspan/serialspan/mesh/identity"
	"github.com/serialspan/serialspan/mesh/problem"
	"github.com/serialspan/serialspan/registry/naming"
)

// appClusterFile stores how the Home Assistant app came to its cluster.
const appClusterFile = "app-cluster.json"

// appRecord is the content of appClusterFile. It names a cluster by its label.
type appRecord struct {
	Created string `json:"created,omitempty"` // the cluster that the app has created
	// Joined is the last invitation whose secret was stored.
	Joined redeemedInvitation `json:"joined,omitzero"`
	// Pending is a response whose secret is not stored yet, for example because the option leave is off. A member
	// responds only once.
	Pending invitationResponse `json:"pending,omitzero"`
}

type redeemedInvitation struct {
	Invitation string `json:"invitation"` // as in invitationResponse
	Cluster    string `json:"cluster"`
	Address    string `json:"address"` // of the inviting member
}

// appCluster decides to which cluster the Home Assistant app belongs. Its option secret is empty, a secret, or an
// invitation. The app creates a cluster only if it has no trace of one.
type appCluster struct {
	config configs.Config
	file   string // the secret file
	option string
	record appRecord
}

// newAppCluster reads the app's option and record. ok is false if this is not the app.
func newAppCluster(config configs.Config) (app *appCluster, ok bool) {
	app = &appCluster{config: config, file: environmentSecretFile(config), option: strings.TrimSpace(os.Getenv(SecretVariable))}
	if !IsHomeAssistantApp() || app.file == "" {
		return nil, false
	}
	app.record, _ = state.Peek[appRecord](filepath.Join(config.Node.StateDir, appClusterFile)) // without it, moving needs the option leave
	return app, true
}

// hasInvitation reports whether the option is meant as an invitation, even if it is mistyped.
func (a *appCluster) hasInvitation() bool {
	_, err := identity.ParseSecret(a.option)
	text := strings.ToLower(a.option)
	return err != nil && !strings.Contains(text, "ssp1") && (strings.Contains(text, "ssi1") || strings.Contains(text, "serialspan join"))
}

// check returns the errors of prepare that need neither a write nor the network.
func (a *appCluster) check() (err error) {
	switch {
	case a.option == "":
		_, err = a.mustCreate()
	case a.hasInvitation():
		_, err = identity.ParseInvitation(a.option)
	default:
		var secret identity.Secret
		if secret, err = a.parseSecret(); err == nil && !a.yieldsTo(secret) {
			_, err = mustStore(secret, a.file)
		}
	}
	return err
}

func (a *appCluster) parseSecret() (identity.Secret, error) {
	secret, err := identity.ParseSecret(a.option)
	if err != nil {
		return secret, fmt.Errorf("read %s: %w; paste the command that \"serialspan invite\" prints, or clear the option", sourceOf(SecretVariable), err)
	}
	return secret, nil
}

// prepare stores the secret that the option asks for. If an invitation fails, the app stays in the cluster that it
// has, and reports a problem.
func (a *appCluster) prepare(ctx context.Context, notes io.Writer) ([]problem.Problem, error) {
	if err := a.dropAbandoned(); err != nil {
		return nil, err
	}
	if a.option == "" {
		return nil, a.keepOrCreate(notes)
	}
	if !a.hasInvitation() {
		secret, err := a.parseSecret()
		if err != nil {
			return nil, err
		}
		return nil, a.moveTo(secret, notes)
	}

	response, err := a.redeem(ctx)
	if err == nil {
		return nil, a.join(response, notes)
	}
	p := problem.Problem{
		Code: problem.JoinInvitation, Object: sourceOf(SecretVariable), Cause: "the invitation has failed: " + naming.Printable(err.Error()),
		Next: "run \"sudo serialspan invite\" on a member, paste the command that it prints into this option, and start the app within 15 minutes",
	}
	if _, err := identity.ReadSecretFile(a.file); err != nil {
		return nil, errors.New(p.String())
	}
	p.Next += ". To stay in the current cluster, clear the option"
	return []problem.Problem{p}, nil
}

// dropAbandoned forgets a pending response, with its cluster's secret, once the option no longer has its invitation.
func (a *appCluster) dropAbandoned() error {
	token, _ := cutVia(a.option)
	invitation, err := identity.ParseInvitation(token)
	if a.record.Pending == (invitationResponse{}) || (err == nil && hashOf(invitation) == a.record.Pending.Invitation) {
		return nil
	}
	a.record.Pending = invitationResponse{}
	return a.save()
}

// mustCreate reports whether an app without the option needs a new cluster. It fails if the app has lost its secret.
func (a *appCluster) mustCreate() (bool, error) {
	const next = "paste a new invitation from a member into the option secret, and turn on the option leave for one start; " +
		"or restore a backup of the app. To start a new cluster, reinstall the app"
	_, err := identity.ReadSecretFile(a.file)
	switch {
	case errors.Is(err, identity.ErrSecret):
		return false, client.Errorf(client.Failed, next, "the app's stored secret is damaged")
	case !errors.Is(err, fs.ErrNotExist):
		return false, err
	case a.record.Joined.Cluster != "" || a.hasHadMembers(identity.Secret{}):
		return false, client.Errorf(client.Failed, next, "the app was in a cluster, but its stored secret is missing")
	}
	return true, nil
}

// hasHadMembers reports whether the state directory lists any other host, even a removed one or one of a different
// cluster than that of secret.
func (a *appCluster) hasHadMembers(secret identity.Secret) bool {
	_, err := os.Stat(filepath.Join(a.config.Node.StateDir, removedFile))
	return err == nil || knownMembers(a.config, secret) != 0
}

func (a *appCluster) keepOrCreate(notes io.Writer) error {
	if isNeeded, err := a.mustCreate(); !isNeeded {
		return err
	}
	secret, err := identity.NewSecret()
	if err != nil {
		return err
	}

	a.record.Created = secret.Cluster.Label()
	if err := a.save(); err != nil {
		return err
	}
	if err := storeSecret(a.config, a.file, secret, "", notes); err != nil {
		return err
	}
	fmt.Fprintf(notes, "created the cluster %s; the app's web UI says how to add a host, or how to join an existing cluster instead\n", secret.Fingerprint())
	return nil
}

// yieldsTo reports whether the app is in a different cluster than secret's, which it has created and nobody has joined.
func (a *appCluster) yieldsTo(secret identity.Secret) bool {
	stored, err := identity.ReadSecretFile(a.file)
	return err == nil && stored.Cluster != secret.Cluster && stored.Cluster.Label() == a.record.Created && !a.hasHadMembers(stored)
}

// isBehind reports whether secret is a newer one of the app's cluster, which an app that is locked out needs. An admin
// would sign it as a rotation, so with cluster.admins it must not come from a member's invitation.
func (a *appCluster) isBehind(secret identity.Secret) bool {
	stored, err := identity.ReadSecretFile(a.file)
	isTrusted := len(a.config.Cluster.Admins) == 0 || !a.hasInvitation()
	return err == nil && stored.Cluster == secret.Cluster && stored.KeyNumber < secret.KeyNumber && isTrusted
}

// moveTo stores a secret, unless the app already has it or a newer one.
func (a *appCluster) moveTo(secret identity.Secret, notes io.Writer) error {
	if a.isBehind(secret) {
		return identity.ReplaceSecretFile(a.file, secret)
	}
	if a.yieldsTo(secret) {
		return storeSecret(a.config, a.file, secret, "because no other host had joined its own", notes)
	}
	if isNeeded, err := mustStore(secret, a.file); !isNeeded {
		return err
	}
	return storeSecret(a.config, a.file, secret, "as allowed by "+sourceOf(leaveVariable), notes)
}

// redeem returns the response to the option's invitation, or the zero value if the app has joined with it before.
func (a *appCluster) redeem(ctx context.Context) (response invitationResponse, err error) {
	token, via := cutVia(a.option)
	invitation, err := identity.ParseInvitation(token)
	if err != nil {
		return response, err
	}
	switch hash := hashOf(invitation); {
	case a.record.Pending.Invitation == hash:
		return a.record.Pending, nil
	case a.record.Joined.Invitation == hash && a.isInJoinedCluster():
		return response, nil
	}

	j := joining{setup: &setup{Config: Config{Name: a.config.Node.Name, Dir: a.config.Node.StateDir}}}
	if err := j.setVia(via); err != nil {
		return response, err
	}
	secret, address, err := j.exchange(ctx, invitation)
	if errors.Is(err, client.Away) { // its advice needs a shell on this host
		return response, errors.New("the inviting host did not respond. An invitation expires after 15 minutes, or when that host's agent restarts. " +
			"From a different network, append --via and that host's public or VPN address")
	}
	return invitationResponse{Version: 1, Invitation: hashOf(invitation), Secret: secret.Text(), Address: address}, err
}

// join moves to the cluster of a response from redeem.
func (a *appCluster) join(response invitationResponse, notes io.Writer) error {
	if response == (invitationResponse{}) {
		return nil
	}
	secret, err := identity.ParseSecret(response.Secret)
	if err != nil {
		return fmt.Errorf("read the invitation's response in %s: %w; paste a new invitation into the option secret", appClusterFile, err)
	}

	a.record.Pending = response
	if err := a.save(); err != nil {
		return err
	}
	if err := a.moveTo(secret, notes); err != nil {
		return err
	}

	a.record.Pending = invitationResponse{}
	a.record.Joined = redeemedInvitation{Invitation: response.Invitation, Cluster: secret.Cluster.Label(), Address: response.Address}
	fmt.Fprintf(notes, "redeemed the invitation from %s\n", naming.Printable(response.Address))
	return a.save()
}

func (a *appCluster) isInJoinedCluster() bool {
	stored, err := identity.ReadSecretFile(a.file)
	return err == nil && stored.Cluster.Label() == a.record.Joined.Cluster
}

// joinAddresses returns cluster.join with the inviting member's address. Once the app knows its members, the option
// cluster_join replaces that address, since the user has no other way to correct it.
func (a *appCluster) joinAddresses() []string {
	listed, address := a.config.Cluster.Join, a.record.Joined.Address
	stored, _ := identity.ReadSecretFile(a.file) // isInJoinedCluster is false after an error
	isReplaced := len(listed) > 0 && knownMembers(a.config, stored) > 0
	if !a.isInJoinedCluster() || isReplaced || slices.Contains(listed, address) {
		return listed
	}
	return append(slices.Clone(listed), address)
}

// save writes the record, if it has changed.
func (a *appCluster) save() error {
	if err := makeStateDir(a.config); err != nil {
		return err
	}
	file := state.Open[appRecord](a.config.Node.StateDir, appClusterFile, "the app needs a new invitation", slog.New(slog.DiscardHandler))
	defer file.Close()
	if err := file.Put(a.record); err != nil {
		return fmt.Errorf("store the app's cluster: %w; free up space on the disk, and start the app again", err)
	}
	return nil
}
