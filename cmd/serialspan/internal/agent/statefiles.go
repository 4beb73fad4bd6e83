package agent

import (
	"github.com/serialspan/serialspan/cmd/serialspan/internal/agent/statefile"
	"github.com/serialspan/serialspan/mesh"
	"github.com/serialspan/serialspan/mesh/problem"
)

// meshFiles are the files of the mesh, as a statefile.Keeper.
type meshFiles struct {
	mesh  *mesh.Mesh
	store *mesh.Store
}

func (f meshFiles) Retry()                      { f.mesh.SaveAgain() }
func (f meshFiles) Close()                      { f.mesh.SaveAgain() }
func (f meshFiles) Problems() []problem.Problem { return f.store.Diagnose() }

// stateFiles returns all state files of the agent.
func (a *Agent) stateFiles() []statefile.Keeper {
	all := []statefile.Keeper{meshFiles{a.mesh, a.store}, a.board.File(), a.own, a.resolver.File(), a.choices.plain, a.choices.options, a.restrictions, a.terminals, a.histories, a.handovers, a.standby.File()}
	all = append(all, a.wanted.Files()...)
	return append(all, a.offers.Files()...)
}
