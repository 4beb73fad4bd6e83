package cluster

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/cmd/serialspan/internal/control"
	"github.com/serialspan/serialspan/mesh"
	"github.com/serialspan/serialspan/mesh/problem"
	"github.com/serialspan/serialspan/mesh/roster"
	"github.com/serialspan/serialspan/registry/naming"
)

// CopyProblems returns a problem for each host that runs with a cloned, moved or restored disk. This host's
// problems come first.
func (c *Cluster) CopyProblems(members []mesh.Member) (all []problem.Problem) {
	const (
		withheld = "its disk comes from another board, so it publishes only known sticks with unique serial numbers"
		choose   = "if you moved the disk to a replacement board: serialspan accept --board, or if it is a copy: serialspan separate"
	)

	if c.separated.Load() {
		return []problem.Problem{{
			Code:   problem.IdentitySeparated,
			Object: "identity",
			Cause:  "this host has discarded its identity",
			Next:   "restart the agent to join as a new member",
		}}
	}

	all = slices.Concat(c.standInProblems(), c.provisionProblems())
	if at, yielded := c.Mesh.YieldedTo(); yielded {
		all = append(all, c.isCopyProblem(at))
	} else if c.Board.IsOther() {
		all = append(all, problem.Problem{
			Code:    problem.IdentityOtherBoard,
			Object:  "this host",
			Cause:   withheld,
			Next:    choose,
			Actions: []problem.Action{control.AcceptBoardAction()},
		})
	}

	for _, clone := range c.Mesh.Copies() {
		all = append(all, problem.Problem{
			Code:   problem.IdentityHasCopy,
			Object: "host " + c.NameOf(clone.Of),
			Cause: fmt.Sprintf("a copy%s is using its identity %s, and stays out of the cluster while the original is online",
				atText(clone.Addresses), clone.Of.Short()),
			Next: "switch the copy off, or make it a separate member by running this on it: serialspan separate",
		})
	}
	for _, m := range members {
		if m.OtherBoard && m.State == mesh.Alive && !m.Self {
			all = append(all, problem.Problem{
				Code:   problem.IdentityOtherBoard,
				Object: "host " + m.Name,
				Cause:  withheld,
				Next:   "on that host, " + choose,
			})
		}
	}
	return all
}

// isCopyProblem describes this host after it has yielded to the host at the given addresses.
func (c *Cluster) isCopyProblem(at []netip.Addr) problem.Problem {
	next := "to make this host a separate member: serialspan separate"
	if c.provision.has(c.Mesh.Self()) {
		next = "to make this host a separate member, " + c.provision.replaceAdvice() + ", restart the agent, and run: serialspan separate"
	}
	return problem.Problem{
		Code: problem.IdentityIsCopy, Object: "identity " + c.Mesh.Self().Short(), Next: next, Subject: problem.Membership,
		Cause: fmt.Sprintf("another host%s is using the same identity, so this host is treated as the copy "+
			"and stays out of the cluster while the other is online", atText(at)),
	}
}

// atText formats the first two addresses for a message, as in " at 192.0.2.1". It returns "" if there are none.
func atText(addresses []netip.Addr) string {
	var texts []string
	for _, a := range addresses[:min(len(addresses), 2)] {
		texts = append(texts, a.String())
	}
	if len(texts) == 0 {
		return ""
	}
	return " at " + strings.Join(texts, " and ")
}

// AdoptBoard replaces the recorded board with this host's board. changed is false if the two were not known to differ.
func (c *Cluster) AdoptBoard() (changed bool, err error) {
	if !c.Board.IsOther() {
		return false, nil
	}
	if at, yielded := c.Mesh.YieldedTo(); yielded {
		return false, client.Errorf(client.Refused, "switch the other host off and wait 30 seconds, or make this host a separate member: serialspan separate",
			"accept board: another host%s is using this host's identity", atText(at))
	}
	c.Board.accept()
	c.Mesh.AcceptBoard()
	return true, nil
}

// GiveUpIdentity moves this host's identity file aside, so that the agent creates a new identity at its next
// start. It returns the name that the new member should have.
func (c *Cluster) GiveUpIdentity(request client.SeparateRequest) (name string, err error) {
	config := c.settings.Current()
	name = cmp.Or(request.Name, c.freeName(config.Node.Name))
	if !naming.Valid(name) {
		return name, client.Errorf(client.Invalid, "use 1 to 63 letters, digits, '.', '_' or '-'", "separate: %q is not a valid host name", name)
	}
	if _, yielded := c.Mesh.YieldedTo(); !yielded && !c.Board.IsOther() && !request.Force {
		return name, client.Errorf(client.Refused, "run this on the copy, or add --force if this host is the copy",
			"separate: this host is the member %s, and does not appear to be a copy", config.Node.Name)
	}
	if c.provision.has(c.Mesh.Self()) {
		return name, client.Errorf(client.Refused, c.provision.replaceAdvice()+", restart the agent, and run the same command again",
			"separate: this host would take the same identity again, because it is provisioned")
	}
	if c.isNodeName(name) {
		return name, client.Errorf(client.Refused, "choose a different name, or omit --name", "separate: a member is already named %s", name)
	}
	if err := os.Rename(filepath.Join(c.Store.Dir(), "identity"), c.standIn.path); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return name, fmt.Errorf("separate: discard the identity: %w", err)
	}
	c.separated.Store(true)
	return name, nil
}

// IsSeparated reports whether GiveUpIdentity has succeeded.
func (c *Cluster) IsSeparated() bool { return c.separated.Load() }

func (c *Cluster) isNodeName(name string) bool {
	return slices.Contains(slices.Collect(maps.Values(*c.names.Load())), name)
}

// freeName appends a number to name, so that the result is not the name of any member.
func (c *Cluster) freeName(name string) string {
	for n := 2; ; n++ {
		number := "-" + strconv.Itoa(n)
		if free := name[:min(len(name), roster.MaxName-len(number))] + number; !c.isNodeName(free) {
			return free
		}
	}
}
