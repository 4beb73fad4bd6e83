package agent

import (
	"context"
	"errors"
	"slices"
	"sync"

	"github.com/serialspan/serialspan/bridge/attach"
	"github.com/serialspan/serialspan/bridge/publish"
	"github.com/serialspan/serialspan/bridge/session"
	"github.com/serialspan/serialspan/cmd/serialspan/internal/agent/consumer/attachments"
	"github.com/serialspan/serialspan/cmd/serialspan/internal/agent/owner/historydir"
	"github.com/serialspan/serialspan/cmd/serialspan/internal/agent/statefile"
	"github.com/serialspan/serialspan/registry"
)

// openBridge makes the publisher and the attacher from the configuration.
func (a *Agent) openBridge() {
	config := &a.options.Config
	a.choices = openChoiceFiles(a.store.Dir(), a.log)
	a.restrictions = statefile.Open[savedRestrictions](a.store.Dir(), restrictionsFile, restrictionsLoss, a.log)
	policy := a.settings.Policy()
	policy.Choices = a.choices.get()
	a.histories = historydir.New(a.store.Dir())
	mark, mayHaveCrashed := openBusMark(a.store.Dir())
	a.busMark = mark
	a.publisher = publish.New(publish.Config{
		NodeName:     config.Node.Name,
		Policy:       policy,
		Ports:        a.options.Ports,
		OwnAddresses: a.ownAddresses,
		Names:        a.own.Get(),
		OnlyKnown:    a.board.IsOther(),
		OnNames:      a.keepOwnNames,
		OnChoices:    a.choices.put,
		Handovers:    a.openHandovers(),
		AfterCrash:   mayHaveCrashed,
		OnHandovers:  a.keepHandovers,
		Histories:    a.histories,
		Report:       a.events.ReportOwner,
		OnDevices:    a.publishDevices,
		OnStandby:    a.standby.Changed,
		NameOf:       a.nameOf,
		Logger:       a.log,

		OnlyAsked:        a.options.IsApp,
		Restrictions:     a.restrictions.Get().Rules,
		RestrictionsLost: a.restrictions.WasLost(),
		OnRestrictions:   a.keepRestrictions,
	})
	a.attacher = attach.New(attach.Config{
		Resolve:  a.target,
		Opened:   a.resolver.Remember,
		Watch:    a.registry.Watch,
		Dial:     a.dialOwner,
		Report:   a.events.ReportConsumer,
		Observe:  a.observeAttachment,
		Files:    a.files(),
		Memory:   a.openTerminals(),
		OnMemory: a.keepTerminals,
		Logger:   a.log,
	})
	a.openOffers()
	a.wanted = attachments.Open(attachments.Config{Dir: a.store.Dir(), Attacher: a.attacher, Resolve: a.resolver.Resolve, Logger: a.log}, config)
}

// publishDevices tells the cluster which devices this node has.
func (a *Agent) publishDevices(devices []registry.Device) {
	a.busMark.follow(devices)
	a.standby.Update()
	err := a.sync.Publish(devices)
	a.noteRefused(err)
	if err != nil {
		a.log.Warn("not all devices could be published", "err", err)
	}
	select {
	case <-a.listed:
	default:
		close(a.listed) // only the publisher's goroutine calls this
	}
}

// seeOthers tells the publisher the devices of other nodes, since a stick may have moved there.
func (a *Agent) seeOthers() {
	self := a.mesh.Self()
	a.publisher.UpdateOthers(slices.DeleteFunc(a.registry.Devices(), func(s registry.Status) bool { return s.Owner == self }))
}

// serveSessions hands the session streams of consumers to the publisher.
func (a *Agent) serveSessions(ctx context.Context) error {
	var sessions sync.WaitGroup
	defer sessions.Wait()
	a.awaitPorts(ctx) // until then the publisher would answer that it has no such device
	for {
		conn, from, err := a.mesh.Accept(ctx, sessionProtocol)
		if err != nil {
			return err
		}
		sessions.Go(func() {
			if err := a.publisher.Serve(ctx, conn, from); err != nil {
				if _, isClose := errors.AsType[*session.CloseError](err); !isClose {
					a.mesh.Expect(from) // its program cannot say that it waits
				}
				a.log.Debug("session ended", "node", from.Short(), "err", err)
				a.noteRefusal(from, err)
			}
		})
	}
}
