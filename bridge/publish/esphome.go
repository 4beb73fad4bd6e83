package publish

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"slices"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/bridge/internal/chans"
	"github.com/serialspan/serialspan/bridge/profile"
	"github.com/serialspan/serialspan/bridge/publish/internal/gateway"
	"github.com/serialspan/serialspan/bridge/publish/internal/gatewaykeys"
	"github.com/serialspan/serialspan/bridge/publish/internal/inventory"
	"github.com/serialspan/serialspan/bridge/publish/internal/ruleset"
	"github.com/serialspan/serialspan/registry/naming"
)

// Adapters holds the USB adapters that were last seen on ports of ESPHome devices, by the address of the port. They
// select the profiles. Callers store the value as JSON.
type Adapters = map[string]profile.Candidate

// Proxies is the part of a Publisher that keeps the keys and adapters of ESPHome devices. It is safe for concurrent use.
type Proxies struct {
	publisher *Publisher
	keys      gatewaykeys.Dir

	// Publisher.mu guards the remaining fields.
	adapters Adapters // is replaced, and never modified
	saved    Adapters // the last value passed to Config.OnAdapters
	// hosts has the HOST:PORT of each device that a rule or a choice named at the last reconcile.
	hosts map[string]bool
}

// proxyPort is the port of an ESPHome device that a command names.
type proxyPort struct {
	gateway.Spec
	isPublished bool
}

// findPort returns the port that an address or a device's name means, and false unless it is on an ESPHome device.
func (x *Proxies) findPort(what string) (proxyPort, bool) {
	x.publisher.mu.Lock()
	snapshot, adapters := x.publisher.inventory.Snapshot(), x.adapters
	x.publisher.mu.Unlock()

	c, err := snapshot.PortNamed(what, true)
	g, _ := profile.ParseGateway(c.Path)
	if err != nil || !g.ESPHome {
		return proxyPort{}, false
	}
	chosen, by := snapshot.Policy.Choose(c)
	spec := gateway.Spec{Gateway: g, Name: c.Path, KeyFile: chosen.Rule.KeyFile, Adapter: adapters[c.Path]}
	isPublished := ruleset.IsByRuleOrCommand(by)
	if isPublished {
		spec.Name = cmp.Or(snapshot.NameOf(c), c.Path)
	}
	return proxyPort{Spec: spec, isPublished: isPublished}, true
}

// PublishWithKey is like Publisher.Publish, but first stores the encryption key of the ESPHome device that has the port. It
// changes nothing unless the device accepts the key. The key then serves all ports at that HOST:PORT, and is deleted
// with the last of them.
func (x *Proxies) PublishWithKey(ctx context.Context, port string, choice profile.Choice, key []byte) (client.SerialPort, error) {
	found, err := x.portWithKey(port)
	if err != nil {
		return client.SerialPort{}, err
	}
	found.Key = key
	if err := x.identify(ctx, found); err != nil {
		return client.SerialPort{}, proxyRefusal(found, err)
	}

	if err := x.keys.Put(found.Gateway.Address, key); err != nil {
		return client.SerialPort{}, client.Errorf(client.Failed, "check the state directory", "publish %s: %v", found.Gateway, err)
	}
	published, err := x.publisher.decide(ctx, port, inventory.Command{Choice: choice})
	if !hostsOf(x.publisher.currentPolicy())[found.Gateway.Address] {
		x.deleteKey(found.Gateway.Address)
	}
	return published, err
}

// PublishWithoutKey is like Publisher.Publish, but first deletes the key that PublishWithKey has stored for the port's device.
func (x *Proxies) PublishWithoutKey(ctx context.Context, port string, choice profile.Choice) (client.SerialPort, error) {
	found, err := x.portWithKey(port)
	if err != nil {
		return client.SerialPort{}, err
	}
	if err := x.identify(ctx, found); gateway.IsMistake(err) { // the device still needs its key
		return client.SerialPort{}, proxyRefusal(found, err)
	}

	if err := x.keys.Delete(found.Gateway.Address); err != nil {
		return client.SerialPort{}, client.Errorf(client.Failed, "check the state directory", "publish %s: %v", found.Gateway, err)
	}
	return x.publisher.decide(ctx, port, inventory.Command{Choice: choice})
}

// portWithKey returns the port of a command that changes the stored key.
func (x *Proxies) portWithKey(port string) (proxyPort, error) {
	found, ok := x.findPort(port)
	switch {
	case !ok:
		return found, client.Errorf(client.Invalid, "use the name of such a device, or an address such as esphome://HOST/PORTNAME",
			"publish: --key-file: only a port of an ESPHome device has a key")
	case found.KeyFile != "":
		return found, client.Errorf(client.Refused, "change that file, or remove key_file from the rule",
			"publish %s: its rule takes the key from %s", found.Gateway, naming.ShellWord(found.KeyFile))
	}
	return found, nil
}

// refuseMistake refuses to publish a new port if its ESPHome device lacks it, or wants another key. A device that
// does not respond is published like any other gateway.
func (x *Proxies) refuseMistake(ctx context.Context, port string) error {
	found, ok := x.findPort(port)
	if !ok || found.isPublished {
		return nil
	}

	err := found.LoadKey(x.keys)
	if err == nil {
		err = x.identify(ctx, found)
	}
	if gateway.IsMistake(err) || (err != nil && found.Gateway.Port == "") {
		return proxyRefusal(found, err)
	}
	return nil
}

// identify asks the device about the port, and remembers its adapter.
func (x *Proxies) identify(ctx context.Context, port proxyPort) error {
	adapter, err := (&gateway.Dialer{Dial: x.publisher.dial}).Identify(ctx, port.Spec)
	if err == nil {
		x.noteAdapter(port.Gateway.String(), adapter)
	}
	return err
}

// proxyRefusal is the response to a command whose port could not be identified.
func proxyRefusal(port proxyPort, err error) error {
	code, next := client.Failed, ""
	if gateway.IsMistake(err) {
		code = client.Refused
	}
	if away, ok := errors.AsType[*gateway.AwayError](err); ok {
		next = away.Next
	}
	return client.Errorf(code, next, "publish %s: %v, so nothing was changed", port.Gateway, err)
}

// noteAdapter records the adapter of the port at path, for the next reconcile. adapter is zero for a plain UART.
func (x *Proxies) noteAdapter(path string, adapter profile.Candidate) {
	x.publisher.mu.Lock()
	defer x.publisher.mu.Unlock()
	all := Adapters{}
	maps.Copy(all, x.adapters)
	if all[path] = adapter; adapter == (profile.Candidate{}) {
		delete(all, path)
	}
	x.adapters = all
	chans.Signal(x.publisher.rescan)
}

// tidy deletes the key and the adapters of each ESPHome device whose last port is gone, and saves the adapters.
// Only Run calls it.
func (x *Proxies) tidy() {
	policy := x.publisher.currentPolicy()
	hosts := hostsOf(policy)

	x.publisher.mu.Lock()
	gone := maps.Clone(x.hosts)
	maps.DeleteFunc(gone, func(host string, _ bool) bool { return hosts[host] || policy.RulesLost })
	adapters, saved := maps.Clone(x.adapters), x.saved
	maps.DeleteFunc(adapters, func(path string, _ profile.Candidate) bool {
		g, _ := profile.ParseGateway(path)
		return gone[g.Address]
	})
	x.hosts, x.adapters, x.saved = hosts, adapters, adapters
	x.publisher.mu.Unlock()

	for host := range gone {
		x.deleteKey(host)
	}
	if !maps.Equal(adapters, saved) && x.publisher.config.OnAdapters != nil {
		x.publisher.config.OnAdapters(maps.Clone(adapters))
	}
}

func (x *Proxies) deleteKey(host string) {
	if err := x.keys.Delete(host); err != nil {
		x.publisher.log.Warn("key of an ESPHome device is still stored", "path", host, "err", err)
	}
}

// hostsOf returns the HOST:PORT of each ESPHome device that a rule or a choice publishes.
func hostsOf(policy profile.Policy) map[string]bool {
	policy.Choices = slices.DeleteFunc(slices.Clone(policy.Choices), func(c profile.Choice) bool { return c.Unpublished })
	hosts := map[string]bool{}
	for _, m := range ruleset.MatchesOf(policy) {
		if g, err := profile.ParseGateway(m.Path); err == nil && g.ESPHome {
			hosts[g.Address] = true
		}
	}
	return hosts
}
