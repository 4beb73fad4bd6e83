package plugin

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"strings"

	resource "k8s.io/api/resource/v1"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/bridge/line"
	"github.com/serialspan/serialspan/bridge/session"
	"github.com/serialspan/serialspan/cmd/serialspan-kube/internal/serialdevice"
)

// parameters are the settings of devices in a claim or a DeviceClass:
//
//	config:
//	- opaque: {driver: serialspan.io, parameters: {mode: "0600", owner: "1000", line: 9600n81}}
//
// Those of the claim override those of the class, and both override the SerialDevice.
type parameters struct {
	Mode  client.FileMode `json:"mode"`  // of the terminal; default: all users of the pod may open it
	Owner string          `json:"owner"` // a number
	Group string          `json:"group"` // a number
	Line  line.Settings   `json:"line"`  // line settings of the device; default: those of its rule

	Assist       client.Assist   `json:"assist"`        // "": none, also if the SerialDevice has one
	AnswerWithin client.Duration `json:"answer_within"` // "": the default, also if the SerialDevice has a value
}

// read sets the parameters that text has. Others stay as they are.
func (p *parameters) read(text []byte) error {
	d := json.NewDecoder(bytes.NewReader(text))
	d.DisallowUnknownFields()
	if err := d.Decode(p); err != nil {
		return fmt.Errorf("read parameters of %s: %w; use only mode, owner, group, line, assist and answer_within", serialdevice.Domain, err)
	}
	for _, id := range []string{p.Owner, p.Group} {
		if strings.Trim(id, "0123456789") != "" {
			return fmt.Errorf("read parameters of %s: %q is not a number; use the numeric ID, since user and group names are only known inside the image", serialdevice.Domain, id)
		}
	}
	return nil
}

// claimed is a device that the scheduler gave to a claim.
type claimed struct {
	request, pool string
	terminal      terminal
}

// terminal is an attachment for a pod. Pod is NAMESPACE/NAME.
type terminal struct {
	client.AttachmentSpec
	Pod string `json:"pod"`
}

// devicesOf returns the serial devices in a claim. Their terminals are in the folder of the pod, which is
// in the folder pods. defaults returns the settings that apply unless a parameter overrides them.
func devicesOf(claim *resource.ResourceClaim, pods string, defaults func(device string) (client.AttachmentSpec, error)) (all []claimed, err error) {
	// The admission policy of the chart prevents this, unless an administrator has removed it.
	if len(claim.Status.ReservedFor) != 1 {
		return nil, fmt.Errorf("it is reserved for %d pods: a serial device serves one pod at a time; give each pod its own claim with resourceClaimTemplateName", len(claim.Status.ReservedFor))
	}
	if claim.Status.Allocation == nil {
		return nil, errors.New("it has no devices yet")
	}
	folder := filepath.Join(pods, string(claim.Status.ReservedFor[0].UID))
	pod := claim.Namespace + "/" + claim.Status.ReservedFor[0].Name
	for _, r := range claim.Status.Allocation.Devices.Results {
		if r.Driver != serialdevice.Domain {
			continue
		}
		base, err := defaults(r.Device)
		if err != nil {
			return nil, err
		}
		p := parameters{Mode: 0o666, Assist: base.Assist, AnswerWithin: base.AnswerWithin}
		for _, c := range claim.Status.Allocation.Devices.Config {
			if c.Opaque == nil || c.Opaque.Driver != serialdevice.Domain || !appliesTo(c.Requests, r.Request) {
				continue
			}
			if err := p.read(c.Opaque.Parameters.Raw); err != nil {
				return nil, err
			}
		}
		d := claimed{request: r.Request, pool: r.Pool, terminal: terminal{Pod: pod[:min(len(pod), session.MaxClaim)], AttachmentSpec: client.AttachmentSpec{
			Device: r.Device, Line: p.Line, Assist: p.Assist, AnswerWithin: p.AnswerWithin,
			PTY: client.File{Link: filepath.Join(folder, r.Device), Mode: p.Mode, Owner: p.Owner, Group: p.Group},
		}}}
		if err := d.terminal.Err(); err != nil {
			return nil, err
		}
		all = append(all, d)
	}
	return all, nil
}

// defaultsOf returns the defaults for devicesOf: those of the SerialDevice. A claim that is prepared again
// keeps the ones that it has, since its terminals are running with them.
func (p *Plugin) defaultsOf(ctx context.Context, claim *resource.ResourceClaim) func(string) (client.AttachmentSpec, error) {
	prepared, _ := readCDI(p.cdiPath(string(claim.UID))) // none for a new claim
	return func(device string) (client.AttachmentSpec, error) {
		if i := slices.IndexFunc(prepared, func(t terminal) bool { return t.Device == device }); i >= 0 {
			return prepared[i].AttachmentSpec, nil
		}
		d, err := serialdevice.Fetch(ctx, p.Dynamic, device)
		if err == nil {
			err = p.checkClaim(ctx, d, claim.Namespace)
		}
		if err != nil {
			return client.AttachmentSpec{}, err
		}
		return d.Attachment()
	}
}

// appliesTo reports whether parameters for these requests apply to request. Parameters without requests
// apply to all. A request may have alternatives, with names such as REQUEST/ALTERNATIVE.
func appliesTo(requests []string, request string) bool {
	main, _, _ := strings.Cut(request, "/")
	return len(requests) == 0 || slices.Contains(requests, request) || slices.Contains(requests, main)
}
