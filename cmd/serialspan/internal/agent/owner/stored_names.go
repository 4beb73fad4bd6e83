package owner

import (
	"cmp"

	"github.com/serialspan/serialspan/registry"
)

// StoredNames returns the hardware of each name in namesFile, in the form that the registry has. Before Run,
// these are the names of the last run.
func (o *Owner) StoredNames() map[string]registry.Hardware {
	names := map[string]registry.Hardware{}
	for _, n := range o.names.Get() {
		if n.Name != "" {
			names[n.Name] = cmp.Or(n.Hardware, registry.Hardware{Path: n.Path})
		}
	}
	return names
}
