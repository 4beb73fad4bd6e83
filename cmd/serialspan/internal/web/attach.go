package web

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"path/filepath"
	"slices"
	"strings"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/bridge/profile"
	"github.com/serialspan/serialspan/bridge/session"
	"github.com/serialspan/serialspan/registry"
)

// The kinds of programs for which the form attaches a device.
const (
	useESPHome = "esphome"
	useDSMR    = "dsmr"
	useTCP     = "tcp"
	useModbus  = "modbus"
	usePTY     = "pty"
)

// attachPlans says what Attach would do with a device. The form writes its commands from it.
type attachPlans struct {
	Query string                `json:"query"`           // the device, as an attachment names it
	Uses  map[string]attachPlan `json:"uses"`            // omits the uses for which this agent chooses no path or address
	Error string                `json:"error,omitempty"` // why the device cannot be attached at all
	// MustAccept says that Error ends once the user has accepted the stick.
	MustAccept bool `json:"must_accept,omitempty"`
}

// attachPlan says what Attach would do for one kind of program.
type attachPlan struct {
	Where string `json:"where,omitempty"`
	// Earlier is the name under which the attachment at Where has lost the device. Attach would point it at the new one.
	Earlier string `json:"earlier,omitempty"`
	Error   string `json:"error,omitempty"`
}

// serveAttachPlans responds with the attachPlans of the device in ?device=NAME@NODEID.
func (s setupButtons) serveAttachPlans(w http.ResponseWriter, r *http.Request) {
	for _, d := range s.agent.Devices() {
		if d.Name+"@"+d.NodeID.String() == r.URL.Query().Get("device") {
			writeJSON(w, s.plansFor(d))
			return
		}
	}
	http.Error(w, "this device is no longer published", http.StatusNotFound)
}

func (s setupButtons) plansFor(d client.Device) attachPlans {
	plans := attachPlans{Query: s.queryOf(d), Uses: map[string]attachPlan{}}
	if err := s.checkName(plans.Query); err != nil {
		plans.Error = err.Error()
		plans.MustAccept = errors.Is(err, client.Changed)
		return plans
	}

	for _, use := range []string{useDSMR, useTCP, useModbus, usePTY} {
		spec, err := s.specFor(use, d)
		if err != nil || !spec.HasPlace() {
			continue
		}
		where, existing, err := s.config.Setup.Plan(spec)
		plan := attachPlan{Where: where}
		if err != nil {
			plan.Error = err.Error()
		} else if existing.ID != "" && s.checkName(existing.Device) != nil {
			plan.Earlier = existing.Device
		}
		plans.Uses[use] = plan
	}
	return plans
}

// checkName returns why a query leads to no device.
func (s setupButtons) checkName(query string) error {
	_, err := s.agent.DeviceOf(query)
	if errors.Is(err, registry.ErrChanged) { // its own advice needs a shell
		return client.Errorf(client.Changed, `if this is the right one, select "Use this stick" first`,
			"attach %q: this host has used a different stick under that name", query)
	}
	return err
}

// attachRequest is the body of an Attach request.
type attachRequest struct {
	repairTarget
	Use   string `json:"use"`
	Where string `json:"where"` // the attachPlan.Where that the form has shown, if any; it is only compared
}

// attachResult is the response to Attach.
type attachResult struct {
	repairResult
	ID string `json:"id"` // identifies the attachment in the page's data
	// Obstacle says why programs cannot use the attachment yet, and what to do. It is empty if they can.
	Obstacle string `json:"obstacle,omitempty"`
}

func (s setupButtons) attach(ctx context.Context, request attachRequest) (attachResult, error) {
	d, err := s.device(request.repairTarget)
	if err != nil {
		return attachResult{}, err
	}
	spec, err := s.specFor(request.Use, d)
	if err != nil {
		return attachResult{}, err
	}
	if err := s.checkAttach(ctx, request, spec, d); err != nil {
		return attachResult{}, err
	}

	before := attachments(s.agent)
	made, obstacle, err := s.attachFor(ctx, request.Use, spec)
	if err != nil {
		return attachResult{}, err
	}

	done := fmt.Sprintf("attached %s at %s", d.Name, made.Where)
	if advice := adviceOn(s.agent, d); obstacle == "" && advice != "" {
		obstacle = "the device on " + d.Node + " is not available; " + advice
	}
	if obstacle != "" {
		done = fmt.Sprintf("saved the attachment of %s, but programs cannot use it here yet", d.Name)
	}
	result := attachResult{s.record(d.Node, d.Name, done), made.ID, obstacle}

	if earlier := repointed(before, attachments(s.agent), made); earlier != "" {
		result.Notes = append(result.Notes,
			fmt.Sprintf("this attachment had the earlier name %s, and now leads to %s, so its program needs no change", earlier, d.Name))
	}
	if made.Error != "" {
		result.Notes = append(result.Notes, made.Error)
	}
	if made.Hangup == client.HangupNever {
		result.Notes = append(result.Notes,
			"it was attached before, and keeps hangup: never, which is unsafe for a job or an upload; to clear that, detach it first")
	}
	return result, nil
}

// checkAttach returns why an attachment could not work, or would not be the one that the form has shown.
func (s setupButtons) checkAttach(ctx context.Context, request attachRequest, spec client.AttachmentSpec, d client.Device) error {
	if err := s.checkName(spec.Device); err != nil {
		return err
	}
	if s.config.Setup.IsDenied(ctx, spec) {
		self, key := s.agent.Status(), "allow"
		if spec.ReadOnly {
			key = "allow_read"
		}
		return client.Errorf(client.Refused, fmt.Sprintf("on %s, add %s to %q in the device's rule, and select Attach again", d.Node, self.ID, key),
			"attach %q: its host does not allow %s to use it", d.Name, self.Node)
	}
	if request.Where == "" {
		return nil
	}

	where, _, err := s.config.Setup.Plan(spec)
	if err == nil && where != request.Where {
		return client.Errorf(client.Exists, "select Attach again to use "+where, "attach %q: %s is no longer available", d.Name, request.Where)
	}
	return err
}

// queryOf returns the name of a device, with its NodeID if several hosts have that name.
func (s setupButtons) queryOf(d client.Device) string {
	if slices.ContainsFunc(s.agent.Devices(), func(other client.Device) bool { return other.Name == d.Name && other.NodeID != d.NodeID }) {
		return d.Name + "@" + d.NodeID.String()
	}
	return d.Name
}

// specFor describes the attachment for a kind of program. It has no place for ESPHome, or on a system without PTYs.
func (s setupButtons) specFor(use string, d client.Device) (client.AttachmentSpec, error) {
	spec, address := client.AttachmentSpec{Device: s.queryOf(d), Expose: s.config.IsApp}, "127.0.0.1:0"
	if s.config.IsApp {
		address = AppAddress + ":0"
	}

	switch {
	case use == useESPHome:
	case use == usePTY && !s.config.IsApp:
		if s.config.LinkDir != "" {
			spec.PTY.Link = filepath.Join(s.config.LinkDir, d.Name)
		}
	case use == useTCP:
		spec.TCP = address
	case use == useDSMR:
		spec.TCP = address
		spec.ReadOnly = true
		spec.Busy = profile.BusyShare
	case use == useModbus && slices.Contains(d.Capabilities, session.CapabilityModbus):
		spec.Modbus = address
	default:
		return spec, client.Errorf(client.Invalid, "reload the page", "attach %q: %q is not a possible use of it here", d.Name, use)
	}
	return spec, nil
}

// attachFor creates an attachment or an offer. obstacle says why nothing listens for it, and is otherwise empty.
func (s setupButtons) attachFor(ctx context.Context, use string, spec client.AttachmentSpec) (made client.Attachment, obstacle string, err error) {
	switch {
	case use == useESPHome:
		return s.offer(ctx, spec)
	case spec.HasPlace():
		made, err = s.config.Setup.Attach(ctx, spec)
	default:
		made, err = s.control.Attach(ctx, spec)
	}
	if made.State == client.AttachmentFailed {
		obstacle, made.Error = cmp.Or(made.Error, "its setup has failed; detach it, and try again"), ""
	}
	return made, obstacle, err
}

func (s setupButtons) offer(ctx context.Context, spec client.AttachmentSpec) (made client.Attachment, obstacle string, err error) {
	answer, err := s.control.Offer(ctx, client.OfferRequest{Device: spec.Device, Expose: spec.Expose})
	made, offer := answer.Attachment, answer.ESPHome
	made.Where = cmp.Or(cmp.Or(offer.Addresses...), made.Where)
	if err != nil || offer.State == client.ESPHomeOffered {
		return made, obstacle, err
	}

	obstacle = cmp.Or(offer.Why, "it is not offered yet; wait until the device's page shows its host and port")
	if offer.State == client.ESPHomeSilent {
		obstacle = "it is offered through ESPHome elsewhere, so use that offer, or detach it there (" + offer.Why + ")"
	}
	made.Error = strings.TrimPrefix(made.Error, offer.Why)
	return made, obstacle, nil
}

// repointed returns the earlier name of the attachment or offer that has become made, or "" if there is none.
func repointed(before, after []attachment, made client.Attachment) string {
	for _, a := range before {
		remains := slices.ContainsFunc(after, func(other attachment) bool { return other.ID == a.ID && other.Device == a.Device })
		if a.Kind == made.Kind && a.Resolved == "" && !remains {
			name, _, _ := strings.Cut(a.Device, "@")
			return name
		}
	}
	return ""
}
