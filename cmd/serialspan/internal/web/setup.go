package web

import (
	"cmp"
	"context"
	"fmt"
	"net/http"
	"strings"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/mesh"
	"github.com/serialspan/serialspan/registry/naming"
)

// AppAddress is the address of the Home Assistant app. Only Home Assistant and its apps can reach it.
const AppAddress = "172.30.32.1"

// Setup is what the buttons that add hosts and attach devices need besides the control API.
type Setup struct {
	// Attach creates a TCP or Modbus attachment at the device's own port of the IP address in spec, or a PTY at its own link.
	Attach func(ctx context.Context, spec client.AttachmentSpec) (client.Attachment, error)
	// Plan returns the path or address that Attach would choose, and the attachment there that it would reuse, if any.
	Plan func(spec client.AttachmentSpec) (where string, existing client.Attachment, err error)
	// IsDenied reports whether the device's host says that it would refuse the attachment's programs.
	IsDenied func(ctx context.Context, spec client.AttachmentSpec) bool
	// Invited returns how many invitations the agent has created since its start.
	Invited func() uint64
	// HasAdmins reports whether cluster.admins is set.
	HasAdmins func() bool
}

// hasSetup reports whether anyone can sign in to use the setup buttons. The app has no shell for "serialspan ui".
func (c *Config) hasSetup() bool {
	return c.Setup != nil && c.ControlSocket != "" && (!c.IsApp || c.LogCode != nil)
}

// setupButtons serves Add a host, Attach, Detach and Show key. As with repairs, no request is passed through. The browser
// names only what the page has shown, because a path or an address of its choice could reach any local socket.
type setupButtons struct {
	repairs
	config *Config
}

func addSetupButtons(mux *http.ServeMux, config *Config, admin *admin) {
	s := setupButtons{repairs{config.Agent, admin.control}, config}
	if config.Setup != nil {
		mux.HandleFunc("GET /attach-plans", s.serveAttachPlans)
	}
	if !config.hasSetup() {
		return
	}
	mux.HandleFunc("POST /admin/invite", admin.onlyAfterCode(serveRepair(s.invite)))
	mux.HandleFunc("POST /admin/attach", admin.onlyAfterCode(serveRepair(s.attach)))
	mux.HandleFunc("POST /admin/detach", admin.onlyAfterCode(serveRepair(s.detach)))
	mux.HandleFunc("POST /admin/esphome-key", admin.onlyAfterCode(serveRepair(s.showKey)))
}

// invitation is the response to Add a host.
type invitation struct {
	Command  string         `json:"command"`
	Lifetime client.Seconds `json:"lifetime_s"`
	Notes    []string       `json:"notes,omitempty"`
	Epoch    uint64         `json:"epoch"` // of this agent, with which the invitation ends
	// ReplacedAt is the count of invitations (about.Invited) at which newer ones have replaced this one.
	ReplacedAt uint64 `json:"replaced_at"`
}

func (s setupButtons) invite(ctx context.Context, _ struct{}) (invitation, error) {
	made, err := s.control.Invite(ctx)
	if err != nil {
		return invitation{}, err
	}
	replacedAt, self := s.config.Setup.Invited()+mesh.MaxInvitations, s.agent.Status()
	s.record(self.Node, "", "created an invitation")

	result := invitation{
		Command: "sudo serialspan join " + naming.ShellWord(made.Code), Lifetime: made.Lifetime, Notes: made.Notes, Epoch: self.Epoch, ReplacedAt: replacedAt,
	}
	if made.Via != "" {
		result.Command += " --via " + naming.ShellWord(made.Via)
	} else if !made.Public {
		result.Notes = append(result.Notes, "if that host is on a different network, append --via and this host's cloud, port forward or VPN address")
	}
	if s.config.Setup.HasAdmins() {
		result.Notes = append(result.Notes, "an invitation does not carry cluster.admins, so copy that list and cluster.nodes to the new host's configuration")
	}
	return result, nil
}

// attachmentTarget is an attachment or an offer, as the page has shown it.
type attachmentTarget struct {
	ID     string `json:"id"`
	Device string `json:"device"`
	IsUsed bool   `json:"used"` // the dialog has named a program
}

func (s setupButtons) find(target attachmentTarget) (attachment, error) {
	for _, a := range attachments(s.agent) {
		if a.ID == target.ID && a.Device == target.Device {
			return a, nil
		}
	}
	return attachment{}, changedError(fmt.Sprintf("the attachment of %q", target.Device))
}

func (s setupButtons) detach(ctx context.Context, target attachmentTarget) (repairResult, error) {
	a, err := s.find(target)
	if err != nil {
		return repairResult{}, err
	}
	if a.Fixed != "" {
		return repairResult{}, client.Errorf(client.Refused, "remove it there", "detach %q: it is defined in %s", a.Device, s.placeOf(a.Fixed))
	}
	if len(a.Programs) > 0 && !target.IsUsed {
		return repairResult{}, client.Errorf(client.Busy, "to disconnect it, close this dialog and select Detach again",
			"detach %q: a program has just connected, so nothing was done", a.Device)
	}

	if _, err := s.control.Detach(ctx, a.ID); err != nil {
		return repairResult{}, err
	}
	name, _, _ := strings.Cut(a.Device, "@")
	result := s.record(s.agent.Status().Node, name, fmt.Sprintf("detached %s from %s", a.Device, cmp.Or(a.Where, "ESPHome")))
	if len(a.Programs) > 0 {
		result.Notes = []string{"this has disconnected " + strings.Join(a.Programs, ", ")}
	}
	return result, nil
}

// placeOf says where the user finds a key of the configuration.
func (s setupButtons) placeOf(key string) string {
	if s.config.IsApp {
		return "the app's option " + strings.Replace(key, ".", "_", 1)
	}
	return key + " of the configuration"
}

// offerKey is the response to Show key.
type offerKey struct {
	Key string `json:"key"`
	URL string `json:"url"`
}

func (s setupButtons) showKey(_ context.Context, target attachmentTarget) (offerKey, error) {
	answer := s.agent.ESPHome()
	for _, d := range answer.Devices {
		if d.Device == target.Device {
			return offerKey{Key: answer.Key, URL: d.URL}, nil
		}
	}
	return offerKey{}, changedError(fmt.Sprintf("the offer of %q", target.Device))
}
