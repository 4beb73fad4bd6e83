package esphome

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/cmd/serialspan/internal/agent/consumer/resolver"
	"github.com/serialspan/serialspan/cmd/serialspan/internal/chans"
	"github.com/serialspan/serialspan/cmd/serialspan/internal/control"
	"github.com/serialspan/serialspan/configs"
	"github.com/serialspan/serialspan/mesh/system"
	"github.com/serialspan/serialspan/registry/naming"
)

// commandedFile stores the offers that "serialspan attach --esphome" and the web UI have created.
const commandedFile = "esphome-offers.json"

// commandedState is the content of commandedFile.
type commandedState struct {
	Version int              `json:"version"` // always 1
	Offers  []commandedOffer `json:"offers"`
}

// commandedOffer is an entry that a command has added, and the user who ran it.
type commandedOffer struct {
	Device string `json:"device"`
	User   int    `json:"user"`
}

// idPrefix is followed by the entry in the ID of an offer's client.Attachment.
const idPrefix = string(client.KindESPHome) + ":"

// Offer waits up to decisionLimit for the other agents' offers, and checks every decisionPoll.
const decisionLimit, decisionPoll = aloneAfter + 2*queryTimeout, 20 * time.Millisecond

// settings returns the section esphome. Its Devices are followed by the entries that commands have added.
func (o *Set) settings() configs.ESPHome {
	config := o.config.Settings().ESPHome
	config.Devices = slices.Clone(config.Devices)
	for _, offer := range o.commanded.Get().Offers {
		if !slices.Contains(config.Devices, offer.Device) {
			config.Devices = append(config.Devices, offer.Device)
		}
	}
	return config
}

// Entries returns the devices that are to be offered.
func (o *Set) Entries() []string { return o.settings().Devices }

// isCommanded reports whether a command has added the entry.
func (o *Set) isCommanded(entry string) bool {
	return slices.ContainsFunc(o.commanded.Get().Offers, func(offer commandedOffer) bool { return offer.Device == entry })
}

// originOf returns where a listed entry comes from. The configuration takes precedence.
func (o *Set) originOf(entry string) client.Origin {
	if o.isCommanded(entry) && !slices.Contains(o.config.Settings().ESPHome.Devices, entry) {
		return client.OriginCommand
	}
	return client.OriginFile
}

// Offer offers a device until Withdraw is called, unless it is offered already. An offer that a command has made
// under the device's earlier name switches to the new one.
func (o *Set) Offer(ctx context.Context, request client.OfferRequest, who control.Caller) (client.OfferAnswer, error) {
	entry, saveErr, err := o.addEntry(request, who)
	if err != nil {
		return client.OfferAnswer{}, err
	}
	o.Update()

	ctx, cancel := context.WithTimeout(ctx, decisionLimit)
	defer cancel()
	for !o.isDecided() && chans.Sleep(ctx, decisionPoll) {
	}

	all := o.Answer()
	o.flush() // the user will enter this port and key in a program
	at := slices.IndexFunc(all.Devices, func(d client.ESPHomeDevice) bool { return d.Device == entry })
	if at < 0 {
		return client.OfferAnswer{}, client.Errorf(client.NotFound, "run this again", "attach %q: the offer was removed meanwhile", entry)
	}
	answer := client.OfferAnswer{API: client.Version, Attachment: o.attachmentOf(all.Devices[at]), ESPHome: all.Devices[at], Key: all.Key}
	if saveErr != nil {
		answer.Error = "it will be lost when the agent restarts: " + saveErr.Error()
	}
	return answer, nil
}

// isDecided reports whether the other agents were asked for their offers, and applies the result.
func (o *Set) isDecided() bool {
	o.mu.Lock()
	hasQueried := o.hasQueried
	o.mu.Unlock()
	if hasQueried {
		o.Update()
	}
	return hasQueried
}

// addEntry returns the entry that offers the requested device, and adds it if there is none.
func (o *Set) addEntry(request client.OfferRequest, who control.Caller) (entry string, saveErr, err error) {
	o.commanding.Lock()
	defer o.commanding.Unlock()

	config := o.settings()
	if existing := o.entryFor(request.Device, config.Devices); existing != "" {
		return existing, nil, nil
	}
	if err := checkOffer(request, config); err != nil {
		return "", nil, err
	}

	offers := slices.Clone(o.commanded.Get().Offers)
	if earlier := o.earlierName(request.Device, config.Devices); slices.Contains(config.Devices, earlier) {
		if offers, err = o.without(earlier, "rename", who); err != nil {
			return "", nil, err
		}
	}
	offers = append(offers, commandedOffer{Device: request.Device, User: who.User})
	return request.Device, o.commanded.Put(commandedState{Version: 1, Offers: offers}), nil
}

// entryFor returns the listed entry that refers to the same device as query, or "" if there is none.
func (o *Set) entryFor(query string, listed []string) string {
	if slices.Contains(listed, query) {
		return query
	}
	wanted, err := o.deviceOf(query)
	if err != nil {
		return ""
	}
	for _, entry := range listed {
		if d, err := o.deviceOf(entry); err == nil && d.Owner == wanted.Owner && d.Device.Name == wanted.Device.Name {
			return entry
		}
	}
	return ""
}

// checkOffer returns why a new entry cannot be added to config.
func checkOffer(request client.OfferRequest, config configs.ESPHome) error {
	host, _, _ := config.Port() // cannot fail: the configuration was validated when it was loaded
	ip, _ := netip.ParseAddr(host)
	name, node, hasNode := strings.Cut(request.Device, "@")

	switch {
	case !naming.Valid(name) || (hasNode && !naming.Valid(node)):
		return client.Errorf(client.Invalid, "use NAME or NAME@NODE", "attach %q: ESPHome needs the name of a device", request.Device)
	case len(config.Devices) >= configs.MaxOffered:
		return client.Errorf(client.Refused, "detach one first", "attach %q: an agent can offer at most %d devices", request.Device, configs.MaxOffered)
	case config.Key == configs.NoKey && !ip.IsLoopback() && !request.Expose:
		return client.Errorf(client.Refused,
			"remove esphome.key from the configuration, or accept that with: serialspan attach "+naming.ShellWord(request.Device)+" --esphome --expose",
			"attach %q: esphome.key is none, so anyone who can reach this host could use the device", request.Device)
	}
	return nil
}

// IsOfferID reports whether id belongs to one of the results of Set.Attachments.
func IsOfferID(id string) bool { return strings.HasPrefix(id, idPrefix) }

// Withdraw ends the offer with an ID from Attachments. Its port stays reserved.
func (o *Set) Withdraw(id string, who control.Caller) error {
	o.commanding.Lock()
	defer o.commanding.Unlock()

	offers, err := o.without(strings.TrimPrefix(id, idPrefix), "detach", who)
	if err != nil {
		return err
	}
	_ = o.commanded.Put(commandedState{Version: 1, Offers: offers}) // the status reports the error
	o.Update()
	o.flush()
	return nil
}

// without returns the offers of commands except entry. It fails if who may not remove that one.
func (o *Set) without(entry, verb string, who control.Caller) ([]commandedOffer, error) {
	offers := slices.Clone(o.commanded.Get().Offers)
	at := slices.IndexFunc(offers, func(offer commandedOffer) bool { return offer.Device == entry })
	switch {
	case at < 0:
		return nil, client.Errorf(client.Refused, "change it there", "%s %q: it is offered by esphome.devices in the configuration", verb, entry)
	case !who.IsPrivileged() && who.User != offers[at].User:
		return nil, client.Errorf(client.Refused, "run it as "+system.Admin,
			"%s %q: user %d has offered it, which user %d may not change", verb, entry, offers[at].User, who.User)
	}
	return slices.Delete(offers, at, at+1), nil
}

// Attachments returns the offers that commands have made.
func (o *Set) Attachments() (all []client.Attachment) {
	if len(o.commanded.Get().Offers) == 0 {
		return nil
	}
	for _, d := range o.Answer().Devices {
		if o.isCommanded(d.Device) {
			all = append(all, o.attachmentOf(d))
		}
	}
	return all
}

// attachmentOf describes an offer as an attachment. Until the offer has a port, its ID serves as its address.
func (o *Set) attachmentOf(d client.ESPHomeDevice) client.Attachment {
	a := client.Attachment{ID: d.AttachmentID(), Device: d.Device, Kind: client.KindESPHome, Origin: o.originOf(d.Device), Error: d.Why}
	a.Where = a.ID
	if d.Port != 0 {
		host, _, _ := o.config.Settings().ESPHome.Port() // cannot fail: the configuration was validated when it was loaded
		a.Where = net.JoinHostPort(host, strconv.Itoa(int(d.Port)))
	}

	_, err := o.config.Resolve(d.Device)
	switch {
	case d.State == client.ESPHomeFailed:
		a.State = client.AttachmentFailed
	case d.State != client.ESPHomeOffered:
		a.State = client.AttachmentWaiting
	case err != nil:
		a.State = client.AttachmentWaiting
		a.Error = err.Error()
	case len(d.Clients) > 0:
		a.State = client.AttachmentConnected
	default:
		a.State = client.AttachmentReady
	}
	a.Unopened = len(d.Clients) == 0
	return a
}

// renameAdvice says how to point a command's offer at the new name of its device. It returns "" if there is no need.
func (o *Set) renameAdvice(entry string, lookup error) string {
	renamed, ok := errors.AsType[*resolver.RenamedError](lookup)
	if !ok || o.originOf(entry) != client.OriginCommand {
		return ""
	}
	if device, err := o.deviceOf(renamed.Now); err == nil && !o.state.Get().Devices[entry].holder().Is(device) {
		return "that device has different settings, so it does not get this port; end this offer: serialspan detach " + naming.ShellWord(idPrefix+entry)
	}
	return fmt.Sprintf("point the offer at the new name (its port is kept): serialspan attach %s --esphome", naming.ShellWord(renamed.Now))
}
