package web

import (
	"cmp"
	"context"
	"fmt"
	"net/http"
	"path/filepath"
	"slices"
	"strings"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/bridge/profile"
	"github.com/serialspan/serialspan/bridge/session"
	"github.com/serialspan/serialspan/registry/naming"
)

// AppAddress is the address of the Home Assistant app. Only Home Assistant and its apps can reach it.
const AppAddress = "172.30.32.1"

// Setup is what the buttons that add hosts and attach devices need besides the control API.
type Setup struct {
	// AttachAtOwnPort creates a TCP or Modbus attachment, at the device's own port of the IP address in spec.
	AttachAtOwnPort func(ctx context.Context, spec client.AttachmentSpec) (client.Attachment, error)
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
	if !config.hasSetup() {
		return
	}
	s := setupButtons{repairs{config.Agent, admin.control}, config}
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
}

func (s setupButtons) invite(ctx context.Context, _ struct{}) (invitation, error) {
	made, err := s.control.Invite(ctx)
	if err != nil {
		return invitation{}, err
	}
	s.record(s.agent.Status().Node, "", "created an invitation")

	result := invitation{Command: "sudo serialspan join " + naming.ShellWord(made.Code), Lifetime: made.Lifetime, Notes: made.Notes}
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

// attachRequest is the body of an Attach request.
type attachRequest struct {
	repairTarget
	Use string `json:"use"` // esphome, dsmr, tcp, modbus or pty
}

// attachResult is the response to Attach.
type attachResult struct {
	repairResult
	ID string `json:"id"` // identifies the attachment in the page's data
}

func (s setupButtons) attach(ctx context.Context, request attachRequest) (attachResult, error) {
	d, err := s.device(request.repairTarget)
	if err != nil {
		return attachResult{}, err
	}
	query := s.queryOf(d)
	if _, err := s.agent.DeviceOf(query); err != nil { // for example, the stick has to be accepted first
		return attachResult{}, err
	}

	made, err := s.attachFor(ctx, request.Use, query, d)
	if err != nil {
		return attachResult{}, err
	}
	result := attachResult{s.record(d.Node, d.Name, fmt.Sprintf("attached %s at %s", d.Name, made.Where)), made.ID}
	if made.Error != "" {
		result.Notes = append(result.Notes, made.Error)
	}
	if made.Hangup == client.HangupNever {
		result.Notes = append(result.Notes,
			"it was attached before, and keeps hangup: never, which is unsafe for a job or an upload; to clear that, detach it first")
	}
	return result, nil
}

// queryOf returns the name of a device, with its NodeID if several hosts have that name.
func (s setupButtons) queryOf(d client.Device) string {
	if slices.ContainsFunc(s.agent.Devices(), func(other client.Device) bool { return other.Name == d.Name && other.NodeID != d.NodeID }) {
		return d.Name + "@" + d.NodeID.String()
	}
	return d.Name
}

// attachFor attaches a device for a kind of program.
func (s setupButtons) attachFor(ctx context.Context, use, query string, d client.Device) (client.Attachment, error) {
	spec, address := client.AttachmentSpec{Device: query, Expose: s.config.IsApp}, "127.0.0.1:0"
	if s.config.IsApp {
		address = AppAddress + ":0"
	}

	switch {
	case use == "esphome":
		offer, err := s.control.Offer(ctx, client.OfferRequest{Device: query, Expose: s.config.IsApp})
		return offer.Attachment, err
	case use == "pty" && !s.config.IsApp:
		spec.PTY.Link = s.linkOf(d)
		return s.control.Attach(ctx, spec)
	case use == "tcp":
		spec.TCP = address
	case use == "dsmr":
		spec.TCP = address
		spec.ReadOnly = true
		spec.Busy = profile.BusyShare
	case use == "modbus" && slices.Contains(d.Capabilities, session.CapabilityModbus):
		spec.Modbus = address
	default:
		return client.Attachment{}, client.Errorf(client.Invalid, "reload the page", "attach %q: %q is not a possible use of it here", d.Name, use)
	}
	return s.config.Setup.AttachAtOwnPort(ctx, spec)
}

// linkOf returns the path of a device's PTY, or "" for the default. A namesake must not take another device's link.
func (s setupButtons) linkOf(d client.Device) string {
	usual := filepath.Join(s.config.LinkDir, d.Name)
	isTaken := slices.ContainsFunc(attachments(s.agent), func(a attachment) bool { return a.Where == usual && a.Device != s.queryOf(d) })
	if s.config.LinkDir == "" || !isTaken {
		return ""
	}
	return usual + "-" + d.NodeID.Short()
}

// attachmentTarget is an attachment or an offer, as the page has shown it.
type attachmentTarget struct {
	ID     string `json:"id"`
	Device string `json:"device"`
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
