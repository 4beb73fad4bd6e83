package web

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/mesh/identity"
	"github.com/serialspan/serialspan/registry"
)

const (
	maxRepairRequest = 8 << 10                         // in bytes
	repairTimeout    = responseTimeout - 5*time.Second // leaves time for the response
)

// repairs serves the repair buttons. The control API grants this package the agent's own rights, so
// no request is passed through: each handler checks its target and makes one fixed call.
type repairs struct {
	agent   Agent
	control *client.Client
}

// repairTarget is the body of a request: the object as the confirmation dialog showed it.
type repairTarget struct {
	Node     identity.NodeID   `json:"node"` // the host, or the device's owner
	Device   string            `json:"device"`
	Hardware registry.Hardware `json:"hardware"`
	Query    string            `json:"query"`   // the name or labels to accept the device for; default Device
	Preview  []string          `json:"preview"` // what the dialog has said that a removal will do
}

// repairResult is the body of a response.
type repairResult struct {
	Done  string   `json:"done"`
	Notes []string `json:"notes,omitempty"`
}

func addRepairs(mux *http.ServeMux, agent Agent, admin *admin) {
	r := repairs{agent, admin.control}
	mux.HandleFunc("POST /admin/accept", admin.only(serveRepair(r.accept)))
	mux.HandleFunc("POST /admin/accept-board", admin.only(serveRepair(r.acceptBoard)))
	mux.HandleFunc("POST /admin/remove-node", admin.only(serveRepair(r.removeNode)))
	mux.HandleFunc("POST /admin/preview-removal", admin.only(serveRepair(r.previewRemoval)))
	mux.HandleFunc("POST /admin/replug", admin.only(serveRepair(r.replug)))
}

// serveRepair serves the request of a button.
func serveRepair[Target, Result any](repair func(context.Context, Target) (Result, error)) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		var target Target
		if err := json.NewDecoder(http.MaxBytesReader(w, r.Body, maxRepairRequest)).Decode(&target); err != nil {
			http.Error(w, "invalid request; reload the page", http.StatusBadRequest)
			return
		}
		// A repair finishes and records its event even if the tab is closed.
		ctx, cancel := context.WithTimeout(context.WithoutCancel(r.Context()), repairTimeout)
		defer cancel()
		result, err := repair(ctx, target)
		if err != nil {
			http.Error(w, strings.Map(printableRune, err.Error()), client.AsError(err).Code.HTTPStatus())
			return
		}
		writeJSON(w, result)
	}
}

func writeJSON(w http.ResponseWriter, result any) {
	text, _ := json.Marshal(result) // strings can always be encoded
	w.Header().Set("Content-Type", "application/json")
	fmt.Fprint(w, strings.Map(printableRune, string(text)))
}

func (r repairs) accept(ctx context.Context, target repairTarget) (repairResult, error) {
	if _, err := r.device(target); err != nil {
		return repairResult{}, err
	}
	accepted, err := r.control.Accept(ctx, cmp.Or(target.Query, target.Device)+"@"+target.Node.String())
	if err != nil {
		return repairResult{}, err
	}
	d := accepted.Device
	result := r.record(d.Node, d.Name, fmt.Sprintf("accepted the stick %s on %s (%s)", d.Name, d.Node, d.NodeID.Short()))
	result.Notes = accepted.Notes
	return result, nil
}

func (r repairs) acceptBoard(ctx context.Context, target repairTarget) (repairResult, error) {
	self := r.agent.Status()
	if target.Node != self.ID {
		return repairResult{}, changedError("this host's identity")
	}

	board, err := r.control.AcceptBoard(ctx)
	if err != nil {
		return repairResult{}, err
	}
	if !board.Changed {
		return repairResult{Done: "there is no new board to accept"}, nil
	}

	result := r.record(self.Node, "", "accepted the board of "+self.Node)
	if !board.StoodIn.IsZero() {
		restart := "the agent is restarting with its restored identity"
		if r.control.Restart(ctx) != nil {
			restart = "restart the agent to switch to the restored identity"
		}
		result.Notes = []string{restart, "then remove the temporary host " + board.StoodIn.String() + " on each member that lists it"}
	}
	return result, nil
}

func (r repairs) previewRemoval(ctx context.Context, target repairTarget) (client.RemovalPreview, error) {
	if r.agent.IsHeardByPeers(ctx, target.Node) || !slices.Contains(removable(r.agent, hosts(r.agent)), target.Node) {
		return client.RemovalPreview{}, client.Errorf(client.Refused, "check its current state",
			"remove host %s: only offline members can be removed here, and never an identity that this host can restore", target.Node.Short())
	}
	return r.control.PreviewRemoval(ctx, client.RemovalPreviewRequest{Node: target.Node.String()})
}

func (r repairs) removeNode(ctx context.Context, target repairTarget) (repairResult, error) {
	preview, err := r.previewRemoval(ctx, target)
	if err != nil {
		return repairResult{}, err
	}
	if strings.Map(printableRune, strings.Join(preview.Notes, "; ")) != strings.Join(target.Preview, "; ") {
		return repairResult{}, changedError("the effect of this removal")
	}

	removal, err := r.control.RemoveNode(ctx, target.Node.String())
	if err != nil {
		return repairResult{}, err
	}
	text := fmt.Sprintf("removed the host %s (%s)", cmp.Or(removal.Node, "without a name"), removal.ID.Short())
	return r.record(removal.Node, "", text, removal.Notes...), nil
}

// hosts returns the members, followed by nameless entries for the hosts that the agent knows only from
// their devices. A reinstalled host knows its old identity only in that way.
func hosts(agent Agent) []client.Node {
	nodes := agent.Nodes()
	isHubDown := slices.ContainsFunc(nodes, func(n client.Node) bool { return n.Uncertain })
	for _, d := range agent.Devices() {
		for _, owner := range append([]registry.StandbyHost{{Node: d.NodeID}}, d.Standby...) {
			if !slices.ContainsFunc(nodes, func(n client.Node) bool { return n.ID == owner.Node }) {
				nodes = append(nodes, client.Node{ID: owner.Node, State: client.NodeKnown, Uncertain: isHubDown})
			}
		}
	}
	return nodes
}

// removable returns the IDs of the hosts in nodes that the web UI may remove.
func removable(agent Agent, nodes []client.Node) (all []identity.NodeID) {
	if agent.IsStarting() { // every member still looks offline
		return nil
	}
	former := agent.FormerIdentity()
	for _, n := range nodes {
		isUnreached := n.State == client.NodeKnown && !n.Uncertain
		isOffline := n.State == client.NodeDead || n.State == client.NodeLeft || isUnreached
		if isOffline && n.HeardBy == "" && n.ID != former {
			all = append(all, n.ID)
		}
	}
	return all
}

func (r repairs) replug(ctx context.Context, target repairTarget) (repairResult, error) {
	d, err := r.device(target)
	if err != nil {
		return repairResult{}, err
	}
	note, err := r.control.Replug(ctx, d.Name+"@"+d.NodeID.String())
	if err != nil {
		return repairResult{}, err
	}
	return r.record(d.Node, d.Name, fmt.Sprintf("replugged %s on %s (%s)", d.Name, d.Node, d.NodeID.Short()), note), nil
}

// device returns the target's device, unless a different stick has taken its name in the meantime.
func (r repairs) device(target repairTarget) (client.Device, error) {
	asShown := func(h registry.Hardware) string {
		return strings.Map(printableRune, strings.Join([]string{h.VID, h.PID, h.Serial, h.Interface, h.Port, h.Path}, " "))
	}
	for _, d := range r.agent.Devices() {
		if d.NodeID == target.Node && d.Name == target.Device && asShown(d.Hardware) == asShown(target.Hardware) {
			return d, nil
		}
	}
	return client.Device{}, changedError(fmt.Sprintf("device %q", target.Device))
}

func changedError(object string) error {
	return client.Errorf(client.NotFound, "close this dialog and check it again", "%s has changed, so nothing was done", object)
}

func (r repairs) record(node, device, done string, notes ...string) repairResult {
	r.agent.RecordRepair(node, device, "a web UI admin "+done)
	return repairResult{done, notes}
}
