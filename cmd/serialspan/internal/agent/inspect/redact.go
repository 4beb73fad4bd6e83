package inspect

import (
	"cmp"
	"reflect"
	"regexp"
	"strings"
	"time"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/cmd/serialspan/internal/agent/settings"
	"github.com/serialspan/serialspan/configs"
	"github.com/serialspan/serialspan/mesh/problem"
)

// findings converts problems for the wire. It replaces the text of those that quote arbitrary data.
func findings(all []problem.Problem) (found []finding) {
	const seeStatus = `run "serialspan status" for the details`
	for _, p := range all {
		switch p.Code {
		case problem.ConfigInvalid:
			p.Object = cmp.Or(p.Location, "configuration")
			p.Cause, p.Next = "rejected, so the last valid configuration stays in use, and a restart may fail", "correct it, or "+seeStatus
			if p.Location == settings.SecretFileLocation || p.Location == settings.IdentityFileLocation {
				p.Cause, p.Next = "it is missing, damaged or readable by other users, so the agent cannot start again", seeStatus
			}
		case problem.AgentHTTP: // a token may have been pasted in place of its file's name
			p.Cause, p.Next = "the web UI or its sign-in could not start", seeStatus
		case problem.ModbusMisfit: // the problem quotes the device's data, which the allow list may deny to an admin
			p.Cause, p.Next = "a response did not match its request, and was discarded", seeStatus
		}

		found = append(found, finding{
			Code: p.Code, Object: p.Object, Cause: p.Cause, Next: p.Next, Summary: p.Summary(), Since: client.Seconds(time.Since(p.Since)),
			IsRemoteDevice: isRemoteDevice(p.Subject) || isRemoteDevice(problem.Subject(p.Object)),
		})
	}
	return found
}

// isRemoteDevice reports whether a subject is problem.OfDevice of NAME@NODE.
func isRemoteDevice(subject problem.Subject) bool {
	name, isDevice := strings.CutPrefix(string(subject), string(problem.OfDevice("")))
	return isDevice && strings.Contains(name, "@")
}

// urlPath matches a WebSocket URL whose path or query may be a reverse proxy's token, without trailing punctuation.
var urlPath = regexp.MustCompile(`(wss?://[^\s/?]+)[/?]\S*[^\s:;,)"]`)

// webToken matches a token that an agent has generated for its web UI. A NodeID is as long, but in lower case.
var webToken = regexp.MustCompile(`\b[A-Z2-7]{26}\b`)

// redact hides URL paths, the environment's secrets such as a proxy's password, and anything that looks like
// a cluster secret, an invitation, a web token or an ESPHome key.
func (r *response) redact() {
	_, hide := configs.HideSecrets("")
	mapStrings(reflect.ValueOf(r).Elem(), func(text string) string {
		text = hide(urlPath.ReplaceAllString(text, "$1/…"))
		return webToken.ReplaceAllString(text, "(secret)")
	})
}
