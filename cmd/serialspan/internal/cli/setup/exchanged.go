package setup

import (
	"context"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"

	"github.com/serialspan/serialspan/mesh/identity"
	"github.com/serialspan/serialspan/mesh/system"
)

// exchanged is what this machine got for an invitation. A member answers an invitation only once.
// So join keeps the answer in a file of mode 0600 until it has succeeded, and the user can repeat
// the command after a refusal or an error.
type exchanged struct {
	Version    int    `json:"version"`    // 1
	Invitation string `json:"invitation"` // SHA-256 of its text, in hex
	Secret     string `json:"secret"`
	Address    string `json:"address"`
}

func (j *joining) exchangedFile() string { return filepath.Join(j.Dir, "invitation.json") }

// exchangeOnce is exchange, but returns the same answer again if this machine has one.
func (j *joining) exchangeOnce(ctx context.Context, i identity.Invitation) (secret identity.Secret, address string, err error) {
	sum := fmt.Sprintf("%x", sha256.Sum256([]byte(i.Text())))
	var kept exchanged
	if data, err := os.ReadFile(j.exchangedFile()); err == nil && json.Unmarshal(data, &kept) == nil && kept.Version == 1 && kept.Invitation == sum {
		if secret, err := identity.ParseSecret(kept.Secret); err == nil {
			return secret, kept.Address, nil
		}
	}
	// Make the file first: without the right to write here, join must not use up the invitation.
	_, missing := os.Lstat(j.Dir)
	var file *os.File
	if err = system.MakeSharedDir(j.Dir); err == nil {
		file, err = system.CreatePrivateIn(j.Dir, ".invitation-")
	}
	if err != nil {
		return secret, "", fmt.Errorf("join: %w; run it as the owner of that folder, the invitation is still unused", err)
	}
	if secret, address, err = j.exchange(ctx, i); err != nil {
		file.Close()
		os.Remove(file.Name())
		if missing != nil {
			os.Remove(j.Dir)
		}
		return secret, "", err
	}
	err = errors.Join(json.NewEncoder(file).Encode(exchanged{1, sum, secret.Text(), address}), file.Close())
	if err == nil {
		err = system.Rename(file.Name(), j.exchangedFile())
	}
	if err != nil {
		os.Remove(file.Name())
		j.Note("keep the answer to the invitation: %v; if join fails now, make a new invitation", err)
	}
	return secret, address, nil
}

// dropExchanged removes the kept answer, which has the cluster secret.
func (j *joining) dropExchanged() { os.Remove(j.exchangedFile()) }
