package attachments

import (
	"cmp"
	"reflect"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/bridge/profile"
)

// merged returns has with the options that said sets. Both have the same place.
func merged(has, said client.AttachmentSpec) client.AttachmentSpec {
	said.SetWhere(*whereField(&has))
	said.Take, said.Ephemeral = has.Take, has.Ephemeral
	if said.Busy == cmp.Or(has.Busy, profile.BusyKick) {
		said.Busy = has.Busy
	}
	if said.Busy != "" && said.Busy != has.Busy {
		has.MaxClients = 0 // it belongs to busy: share
	}
	overlay(reflect.ValueOf(&has).Elem(), reflect.ValueOf(said))
	return has
}

// whereField returns the field with the path or address of s, as it was written.
func whereField(s *client.AttachmentSpec) *string {
	for _, kind := range client.AttachmentKinds() {
		if kind.Kind == s.Kind() {
			return kind.Where(s)
		}
	}
	return new(string)
}

// overlay copies the fields of from that are not zero.
func overlay(to, from reflect.Value) {
	for i := range from.NumField() {
		if field := from.Field(i); field.Type() == reflect.TypeFor[client.File]() {
			overlay(to.Field(i), field)
		} else if !field.IsZero() {
			to.Field(i).Set(field)
		}
	}
}

// isOf010 reports whether 0.1.0 knows all keys and values of s. It lists what 0.1.0 has, so a new
// key needs no change here.
func isOf010(s client.AttachmentSpec) bool {
	file := func(f client.File) client.File {
		return client.File{Link: f.Link, Mode: f.Mode, Owner: f.Owner, Group: f.Group}
	}
	old := client.AttachmentSpec{
		Device: s.Device, PTY: file(s.PTY), TCP: s.TCP, RFC2217: s.RFC2217, Unix: file(s.Unix),
		Expose: s.Expose, Line: s.Line, Take: s.Take, Ephemeral: s.Ephemeral,
	}
	if s.Busy == profile.BusyKick || s.Busy == profile.BusyRefuse || s.Busy == profile.BusyWait {
		old.Busy = s.Busy
	}
	if s.Assist == client.AssistZWave {
		old.Assist = s.Assist
	}
	return s == old
}
