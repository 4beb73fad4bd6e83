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
	"github.com/serialspan/serialspan/bridge/publish/internal/ruleset"
	"github.com/serialspan/serialspan/registry/naming"
)

// Adapters holds the USB adapters that were last seen on ports of ESPHome devices, by the address of the port. They
// select the profiles. Callers store the value as JSON.
type Adapters = map[string]profile.Candidate

// proxies is what the Publisher knows about ESPHome devices. Publisher.mu guards all fields but keys.
type proxies struct {
	keys     gatewaykeys.Dir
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

// findProxyPort returns the port that an address or a device's name means, and false unless it is on an ESPHome device.
func (p *Publisher) findProxyPort(what string) (proxyPort, bool) {
	p.mu.Lock()
	snapshot, adapters := p.inventory.Snapshot(), p.proxies.adapters
	p.mu.Unlock()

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

// PublishWithKey is like Publish, but first stores the encryption key of the ESPHome device that has the port. It
// changes nothing unless the device accepts the key. The key then serves all ports at that HOST:PORT, and is deleted
// with the last of them.
func (p *Publisher) PublishWithKey(ctx context.Context, port string, choice profile.Choice, key []byte) (client.SerialPort, error) {
	found, err := p.portWithKey(port)
	if err != nil {
		return client.SerialPort{}, err
	}
	found.Key = key
	if err := p.identify(ctx, found); err != nil {
		return client.SerialPort{}, proxyRefusal(found, err)
	}

	if err := p.proxies.keys.Put(found.Gateway.Address, key); err != nil {
		return client.SerialPort{}, client.Errorf(client.Failed, "check the state directory", "publish %s: %v", found.Gateway, err)
	}
	published, err := p.publish(ctx, port, choice)
	if !hostsOf(p.currentPolicy())[found.Gateway.Address] {
		p.deleteKey(found.Gateway.Address)
	}
	return published, err
}

// PublishWithoutKey is like Publish, but first deletes the key that PublishWithKey has stored for the port's device.
func (p *Publisher) PublishWithoutKey(ctx context.Context, port string, choice profile.Choice) (client.SerialPort, error) {
	found, err := p.portWithKey(port)
	if err != nil {
		return client.SerialPort{}, err
	}
	if err := p.identify(ctx, found); gateway.IsMistake(err) { // the device still needs its key
		return client.SerialPort{}, proxyRefusal(found, err)
	}

	if err := p.proxies.keys.Delete(found.Gateway.Address); err != nil {
		return client.SerialPort{}, client.Errorf(client.Failed, "check the state directory", "publish %s: %v", found.Gateway, err)
	}
	return p.publish(ctx, port, choice)
}

// portWithKey returns the port of a command that changes the stored key.
func (p *Publisher) portWithKey(port string) (proxyPort, error) {
	found, ok := p.findProxyPort(port)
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
func (p *Publisher) refuseMistake(ctx context.Context, port string) error {
	found, ok := p.findProxyPort(port)
	if !ok || found.isPublished {
		return nil
	}

	err := found.LoadKey(p.proxies.keys)
	if err == nil {
		err = p.identify(ctx, found)
	}
	if gateway.IsMistake(err) || (err != nil && found.Gateway.Port == "") {
		return proxyRefusal(found, err)
	}
	return nil
}

// identify asks the device about the port, and remembers its adapter.
func (p *Publisher) identify(ctx context.Context, port proxyPort) error {
	adapter, err := (&gateway.Dialer{Dial: p.dial}).Identify(ctx, port.Spec)
	if err == nil {
		p.noteAdapter(port.Gateway.String(), adapter)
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
func (p *Publisher) noteAdapter(path string, adapter profile.Candidate) {
	p.mu.Lock()
	defer p.mu.Unlock()
	all := Adapters{}
	maps.Copy(all, p.proxies.adapters)
	if all[path] = adapter; adapter == (profile.Candidate{}) {
		delete(all, path)
	}
	p.proxies.adapters = all
	chans.Signal(p.rescan)
}

// tidyProxies deletes the key and the adapters of each ESPHome device whose last port is gone, and saves the adapters.
// Only Run calls it.
func (p *Publisher) tidyProxies() {
	policy := p.currentPolicy()
	hosts := hostsOf(policy)

	p.mu.Lock()
	gone := maps.Clone(p.proxies.hosts)
	maps.DeleteFunc(gone, func(host string, _ bool) bool { return hosts[host] || policy.RulesLost })
	adapters, saved := maps.Clone(p.proxies.adapters), p.proxies.saved
	maps.DeleteFunc(adapters, func(path string, _ profile.Candidate) bool {
		g, _ := profile.ParseGateway(path)
		return gone[g.Address]
	})
	p.proxies.hosts, p.proxies.adapters, p.proxies.saved = hosts, adapters, adapters
	p.mu.Unlock()

	for host := range gone {
		p.deleteKey(host)
	}
	if !maps.Equal(adapters, saved) && p.config.OnAdapters != nil {
		p.config.OnAdapters(maps.Clone(adapters))
	}
}

func (p *Publisher) deleteKey(host string) {
	if err := p.proxies.keys.Delete(host); err != nil {
		p.log.Warn("key of an ESPHome device is still stored", "path", host, "err", err)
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
