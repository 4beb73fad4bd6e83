package plugin

import (
	"cmp"
	"context"
	"time"

	"k8s.io/dynamic-resource-allocation/kubeletplugin"

	"github.com/serialspan/serialspan/bridge/use"
	"github.com/serialspan/serialspan/cmd/serialspan-kube/internal/serialdevice"
)

// healthPause is the time between two reports. The kubelet uses a report for 30 s.
const healthPause = 5 * time.Second

// WatchHealthStatus implements kubeletplugin.DRAPlugin. The status of a pod shows these reports.
func (p *Plugin) WatchHealthStatus(ctx context.Context, reports chan<- kubeletplugin.DeviceHealthReport) error {
	for tick := time.NewTicker(healthPause); ; {
		select {
		case reports <- p.health():
		case <-ctx.Done():
			return nil
		}
		select {
		case <-tick.C:
		case <-ctx.Done():
			return nil
		}
	}
}

// notListed is the message while the plugin lacks the SerialDevices.
const notListed = "the plugin cannot list SerialDevices, so it does not check spec.hardware; check the API server and the ClusterRole serialspan-plugin"

// health returns the report on all devices that pods of this node have.
func (p *Plugin) health() kubeletplugin.DeviceHealthReport {
	all := p.attacher.Statuses()
	for _, lost := range p.lost.Range {
		all = append(all, lost.(use.Status))
	}
	report := healthOf(all)
	for i, d := range report.Devices {
		if d.Message == "" && !p.known.HasAll() {
			report.Devices[i].Message = notListed
		}
	}
	return report
}

// healthOf returns a report on the devices of these attachments.
func healthOf(all []use.Status) (report kubeletplugin.DeviceHealthReport) {
	for _, s := range all {
		d := kubeletplugin.DeviceHealth{PoolName: serialdevice.Pool, DeviceName: s.Device, Health: kubeletplugin.HealthStatusHealthy, LastUpdated: time.Now()}
		if s.State != use.Ready && s.State != use.Connected {
			d.Health, d.Message = kubeletplugin.HealthStatusUnhealthy, s.State.String()
			if s.Err != nil {
				d.Message = s.Err.Error()
			}
		} else if s.Assist == use.AssistRefused {
			d.Message = "the device is working without assist: " + cmp.Or(s.AssistReason, "its host refuses it; update SerialSpan there, or remove busy: share from the device's rule")
		}
		report.Devices = append(report.Devices, d)
	}
	return report
}
