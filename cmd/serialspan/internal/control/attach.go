package control

import (
	"errors"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/serialspan/serialspan/bridge/attach"
	"github.com/serialspan/serialspan/bridge/client"
)

func (s *server) attach(w http.ResponseWriter, r *http.Request, spec client.AttachmentSpec) {
	if err := s.setDefaultEndpoint(&spec); err != nil {
		refuse(w, err)
		return
	}
	if err := checkAttach(CallerOf(r.Context()), spec); err != nil {
		refuse(w, err)
		return
	}
	attachment, err := s.config.Agent.Attach(r.Context(), spec)
	respond(w, client.AttachmentAnswer{API: client.Version, Attachment: attachment}, err)
}

func (s *server) offer(w http.ResponseWriter, r *http.Request, request client.OfferRequest) {
	s.config.Agent.AwaitDevice(r.Context(), request.Device)
	offer, err := s.config.Agent.Offer(r.Context(), request)
	respond(w, offer, err)
}

func (s *server) detach(w http.ResponseWriter, r *http.Request) {
	which := r.PathValue("id")
	attachment, err := findAttachment(s.config.Agent.Attachments(), which)
	isOffer := func(d client.ESPHomeDevice) bool { return d.Device == which }
	if errors.Is(err, client.NotFound) && slices.ContainsFunc(s.config.Agent.ESPHome().Devices, isOffer) {
		err = client.Errorf(client.NotFound, "remove it there", "detach %q: it is offered by esphome.devices in the configuration", which)
	}
	if err == nil {
		err = s.config.Agent.Detach(r.Context(), attachment.ID)
	}
	respond(w, client.AttachmentAnswer{API: client.Version, Attachment: attachment}, err)
}

// checkAttach rejects an invalid spec. If the agent runs as root, checkAttach also stops a caller other
// than root from setting the file's owner, or from choosing a group that the caller is not in. If the
// agent does not run as root, the kernel enforces the permissions.
func checkAttach(caller Caller, spec client.AttachmentSpec) error {
	if err := spec.Err(); err != nil {
		return err
	}
	file := spec.File()
	if file == nil || os.Geteuid() != 0 || caller.User == 0 {
		return nil
	}
	if file.Owner != "" {
		return client.Errorf(client.Refused, "omit the owner to use your own user",
			"attach %q for user %q: you are user %d", spec.Device, file.Owner, caller.User)
	}
	gid, err := groupID(file.Group)
	if err != nil {
		return client.Errorf(client.Invalid, "use an existing group", "attach %q: group %q does not exist", spec.Device, file.Group)
	}
	if gid >= 0 && !caller.isInGroup(gid) {
		return client.Errorf(client.Refused, "use one of your own groups; id(1) lists them",
			"attach %q for group %q: user %d is not in it", spec.Device, file.Group, caller.User)
	}
	return nil
}

// findAttachment finds an attachment by its ID, by its path or address, or by its device if that has only
// one attachment.
func findAttachment(all []client.Attachment, which string) (client.Attachment, error) {
	var byWhere, byDevice []client.Attachment
	for _, a := range all {
		if a.ID == which {
			return a, nil
		}
		if a.Where == filepath.Clean(which) {
			byWhere = append(byWhere, a)
		}
		if a.Device == which {
			byDevice = append(byDevice, a)
		}
	}

	for _, found := range [][]client.Attachment{byWhere, byDevice} {
		switch len(found) {
		case 0:
		case 1:
			return found[0], nil
		default:
			var ids []string
			for _, a := range found {
				ids = append(ids, a.ID)
			}
			return client.Attachment{}, client.Errorf(client.Ambiguous, "detach one of the IDs "+strings.Join(ids, ", "),
				"detach %q: %d attachments match", which, len(found))
		}
	}
	return client.Attachment{}, client.Errorf(client.NotFound, "list them with \"serialspan attachments\"", "detach %q: no such attachment", which)
}

// loopback is the address prefix of the default endpoint on a system without PTYs.
const loopback = "127.0.0.1:"

// setDefaultEndpoint gives a spec without an endpoint the default one. That is a PTY or, on a system
// without PTYs, an RFC 2217 port on loopback. A repeated request for the same device reuses the port of
// the first request.
func (s *server) setDefaultEndpoint(spec *client.AttachmentSpec) error {
	switch {
	case spec.HasPlace() || s.config.LinkFor == nil:
	case attach.HasPTYs:
		spec.PTY.Link = s.config.LinkFor(spec.Device)
	case spec.PTY != client.File{}:
		return client.Errorf(client.Unsupported, "omit them", "attach %q: mode and group apply only to a PTY, which requires Linux", spec.Device)
	default:
		spec.RFC2217 = loopback + "0"
		for _, a := range s.config.Agent.Attachments() {
			isLoopbackPort := a.Kind == client.KindRFC2217 && strings.HasPrefix(a.Where, loopback)
			if a.Device == spec.Device && isLoopbackPort && a.Origin != client.OriginFile {
				spec.RFC2217 = a.Where
				break
			}
		}
	}
	return nil
}
