package cluster

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/serialspan/serialspan/cmd/serialspan/internal/agent/faults"
	"github.com/serialspan/serialspan/configs"
	"github.com/serialspan/serialspan/mesh/identity"
	"github.com/serialspan/serialspan/mesh/problem"
	"github.com/serialspan/serialspan/registry"
	"github.com/serialspan/serialspan/registry/naming"
)

// Provision is the source of the identity that an operator has prepared for this host, so that the host keeps its
// NodeID if it loses its state directory. The zero value provides no identity. A Provision is immutable, and reads
// its file on each call.
type Provision struct {
	text *string // the value of configs.IdentityVariable, or nil; a pointer, so that fmt does not print it
	path string  // the file; empty if text is set
	// isOptional is true if node.identity_file is a directory, which need not have a file for every host.
	isOptional bool
}

// NewProvision returns the Provision of a host. variable is the value of configs.IdentityVariable.
func NewProvision(node configs.Node, variable string) Provision {
	if strings.TrimSpace(variable) != "" {
		return Provision{text: &variable}
	}
	if info, err := os.Stat(node.IdentityFile); err == nil && info.IsDir() {
		return Provision{path: filepath.Join(node.IdentityFile, node.Name), isOptional: true}
	}
	return Provision{path: node.IdentityFile}
}

// String names the variable or the file.
func (p Provision) String() string {
	if p.text != nil {
		return "$" + configs.IdentityVariable
	}
	return naming.Printable(p.path)
}

// provisionAdvice is the next step for a provisioned identity that cannot be read.
const provisionAdvice = `provide the output of "serialspan identity new", or the content of the file "identity" in a host's state directory`

// Read returns the provisioned identity, or nil if there is none. An error ends with the next step.
func (p Provision) Read() (*identity.Identity, error) {
	switch {
	case p.text != nil:
		id, err := identity.Parse(*p.text)
		if err != nil {
			return nil, problem.Advise(fmt.Errorf("read %v: %w", p, err), provisionAdvice)
		}
		return id, nil
	case p.path == "":
		return nil, nil
	}

	id, err := identity.ReadFile(p.path)
	switch {
	case err == nil, errors.Is(err, identity.ErrExposed): // that error has its own advice
		return id, err
	case errors.Is(err, fs.ErrNotExist) && p.isOptional:
		return nil, nil
	case errors.Is(err, identity.ErrIdentity):
		return nil, problem.Advise(err, provisionAdvice)
	}
	return nil, problem.Advise(err, "make that file readable by the agent's user, or correct node.identity_file")
}

// has reports whether the provisioned identity is that of node.
func (p Provision) has(node identity.NodeID) bool {
	id, _ := p.Read() // problems reports an error
	return id != nil && id.ID() == node
}

// next returns the identity for a state directory that has none.
func (p Provision) next() (*identity.Identity, error) {
	if id, err := p.Read(); id != nil || err != nil {
		return id, err
	}
	return identity.Generate()
}

// replaceAdvice says how to provision a different identity.
func (p Provision) replaceAdvice() string {
	return fmt.Sprintf(`replace the identity in %v with one from "serialspan identity new"`, p)
}

// HasProvisionedIdentity reports whether this host uses its provisioned identity.
func (c *Cluster) HasProvisionedIdentity() bool { return c.provision.has(c.Mesh.Self()) }

// WithholdDevices keeps this host's devices from the members until Sync.Release. The result collects the devices that
// the members remember of this host; see registry.Registry.EarlierDevices.
func (c *Cluster) WithholdDevices() (earlier *registry.Registry) {
	id, _ := c.Store.Identity()
	earlier = registry.New(registry.Config{Identity: id, Cluster: c.secret.Cluster})
	c.Sync.Withhold(earlier)
	return earlier
}

// provisionProblems reports that this host would not get its present identity back after losing its state.
func (c *Cluster) provisionProblems() []problem.Problem {
	self, stored := c.Mesh.Self(), naming.Printable(filepath.Join(c.Store.Dir(), "identity"))
	keep := fmt.Sprintf("copy the content of %s to %v", stored, c.provision)
	if c.provision.text != nil {
		keep += " and restart the agent"
	}

	id, err := c.provision.Read()
	p := problem.Problem{Object: "provisioned identity"}
	switch {
	case err != nil:
		p = faults.Printable(problem.FromError(problem.IdentityUnreadable, p.Object, err))
		p.Cause = "the agent could not start without its state: " + p.Cause
	case id == nil && c.provision.isOptional:
		p.Code = problem.NoteIdentityMissing
		p.Cause = fmt.Sprintf("%v does not exist, so this host becomes a new member if it loses its state", c.provision)
		p.Next = "to prevent that, " + keep
	case id != nil && id.ID() != self && !c.isSelfRemoved(): // the advice for a removed host leads to the provisioned identity
		p.Code = problem.IdentityMismatch
		p.Cause = fmt.Sprintf("%v has the identity %s, but this host uses %s from its state directory", c.provision, id.ID(), self)
		p.Next = fmt.Sprintf("to stay member %s, %s", self.Short(), keep)
		if !c.Mesh.IsRemoved(id.ID()) {
			p.Next += fmt.Sprintf(", or to become member %s, delete %s and restart the agent", id.ID().Short(), stored)
		}
	default:
		return nil
	}
	return []problem.Problem{p}
}

func (c *Cluster) isSelfRemoved() bool {
	return slices.ContainsFunc(c.Mesh.Keys().Diagnosis, func(p problem.Problem) bool { return p.Code == problem.IdentityRemoved })
}

// withRejoinAdvice replaces the mesh's advice for a removed identity, because the mesh knows neither the state
// directory nor the Provision. It modifies all in place, and returns it.
func (c *Cluster) withRejoinAdvice(all []problem.Problem) []problem.Problem {
	for i, p := range all {
		if p.Code != problem.IdentityRemoved {
			continue
		}
		steps := fmt.Sprintf(`delete the file "identity" in %s and restart the agent`, naming.Printable(c.Store.Dir()))
		if c.provision.has(c.Mesh.Self()) { // otherwise the agent would load the removed identity again
			steps = c.provision.replaceAdvice() + ", then " + steps
		}
		all[i].Next = "to join as a new member, " + steps
	}
	return all
}
