package configs

import (
	"fmt"
	"reflect"
	"strings"

	"go.yaml.in/yaml/v3"

	"github.com/serialspan/serialspan/bridge/client"
)

// usb reads the mapping at the key usb of an attachment. Its link is optional.
func (w *walker) usb(n *yaml.Node, t reflect.Type, key string) any {
	file, ok := w.mapping(n, t, key).(map[string]any)
	if !ok {
		return nil
	}
	if file["link"] == nil {
		file["link"] = client.UsualLink
	}
	return file
}

func (c *Config) checkAttachments(p *places) {
	first := map[string]int{}
	for i, a := range c.Attachments {
		key := fmt.Sprintf("attachments[%d]", i)
		for _, err := range a.Check() {
			p.report(strings.TrimSuffix(key+"."+err.Key, "."), "%v", err)
		}
		where := a.Where()
		if where == "" || a.HasFreePort() {
			continue
		}
		if a.USB.Link == client.UsualLink {
			where = "the usual link for " + a.Device
		}
		if j, twice := first[where]; twice {
			p.report(key+"."+string(a.Kind()), "%s is also the place of attachments[%d]; remove one", where, j)
			continue
		}
		first[where] = i
	}
}
