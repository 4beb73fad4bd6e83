package web

import (
	"cmp"
	"net/http"
	"strconv"
	"strings"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/collectors"
	"github.com/prometheus/common/expfmt"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/registry/naming"
)

// metrics returns a handler that serves the Prometheus text format. Only the series from collector.cluster
// grow with the size of the cluster.
func metrics(agent Agent) http.HandlerFunc {
	all := prometheus.NewRegistry()
	all.MustRegister(collector{agent}, collectors.NewProcessCollector(collectors.ProcessCollectorOpts{}))
	return func(w http.ResponseWriter, r *http.Request) {
		agent.FollowNodes(r.Context()) // so that the metrics count the same problems as "serialspan status"
		families, err := all.Gather()
		if err != nil {
			http.Error(w, err.Error(), http.StatusInternalServerError)
			return
		}
		w.Header().Set("Content-Type", string(expfmt.NewFormat(expfmt.TypeTextPlain)))
		for _, family := range families {
			if _, err := expfmt.MetricFamilyToText(w, family); err != nil {
				return // the client has disconnected
			}
		}
	}
}

// collector converts the agent's state into metrics.
type collector struct{ agent Agent }

// Describe implements prometheus.Collector. It describes nothing, since the names of the counters
// come from the agent's status.
func (c collector) Describe(chan<- *prometheus.Desc) {}

// Collect implements prometheus.Collector.
func (c collector) Collect(to chan<- prometheus.Metric) {
	send := func(kind prometheus.ValueType, name, help string, value float64, labels ...string) {
		var keys, values []string
		for i := 0; i < len(labels); i += 2 {
			keys = append(keys, labels[i])
			values = append(values, naming.Printable(labels[i+1]))
		}
		to <- prometheus.MustNewConstMetric(prometheus.NewDesc("serialspan_"+name, help, keys, nil), kind, value, values...)
	}
	gauge := func(name, help string, value float64, labels ...string) {
		send(prometheus.GaugeValue, name, help, value, labels...)
	}
	count := func(name, help string, value uint64, labels ...string) {
		send(prometheus.CounterValue, name, help, float64(value), labels...)
	}

	status := c.agent.Status()
	gauge("info", "Software version and name of this agent.", 1, "version", status.Version, "node", status.Node)
	gauge("problems", "Current problems; serialspan status lists them.", float64(len(status.Problems)))
	codes := map[string]float64{}
	for _, p := range status.ProblemDetails {
		codes[string(p.Code)]++
	}
	for code, n := range codes {
		gauge("problems_by_code", "Current problems with this code; docs/reference/problem-codes.md explains it.", n, "code", code)
	}

	gauge("wire_bytes_per_day", "Bytes sent and received in the last day, with IP and UDP headers; extrapolated in the first day.",
		float64(status.Traffic.PerDay))
	count("wire_sent_bytes_total", "Bytes sent to members, with IP and UDP headers.", status.Traffic.Sent)
	count("wire_received_bytes_total", "Bytes received on the mesh's port, with IP and UDP headers.", status.Traffic.Received)
	for name, value := range status.Counters {
		count(name+"_total", "The counter "+name+" of serialspan status -v.", value)
	}

	c.nodes(gauge)
	c.cluster(gauge)
	c.devices(status, gauge, count)
	c.attachments(gauge, count)
	modbusMetrics(to, status.Modbus, count)
}

type gauges func(name, help string, value float64, labels ...string)

type counters func(name, help string, value uint64, labels ...string)

func (c collector) nodes(gauge gauges) {
	states := map[client.NodeState]int{
		client.NodeAlive: 0, client.NodeKnown: 0, client.NodeSilent: 0, client.NodeLeft: 0, client.NodeDead: 0, client.NodeRemoved: 0,
	}
	paths := map[string]int{"direct": 0, "kubespan": 0, "websocket": 0, "relay": 0, "none": 0}
	for _, n := range c.agent.Nodes() {
		states[n.State]++
		path, _, relayed := strings.Cut(cmp.Or(n.Path, "none"), " ")
		if relayed {
			path = "relay"
		}
		if !n.Self && n.State == client.NodeAlive {
			paths[path]++
		}
	}
	for state, n := range states {
		gauge("nodes", "Members of the cluster by state, this one included.", float64(n), "state", string(state))
	}
	for path, n := range paths {
		gauge("paths", "Online members by path. A member may have no path while this host is not using its devices.", float64(n), "path", path)
	}
}

func (c collector) devices(status client.Status, gauge gauges, count counters) {
	traffic := c.agent.Traffic()
	for _, d := range c.agent.Devices() {
		if d.NodeID != status.ID {
			continue
		}
		labels := []string{"device", d.Name}
		gauge("device_up", "1 if the device is plugged in and works, else 0.", flag(isUp(d)), labels...)
		gauge("device_used", "1 if the device is in use, else 0.", flag(d.State == client.DeviceInUse), labels...)
		gauge("device_silent", "1 if the device's port is open but the device is not sending or responding as expected, else 0.",
			flag(d.Silent != ""), labels...)
		t := traffic[d.Name]
		count("device_received_bytes_total", "Bytes that the device sent.", t.FromDevice, labels...)
		count("device_sent_bytes_total", "Bytes that the device received.", t.ToDevice, labels...)
		count("device_gaps_total", "Number of times that data to or from the device was lost.", uint64(t.Gaps), labels...)
		count("device_lost_bytes_total", "Upper bound of the bytes lost, excluding gaps of unknown size.", t.Lost, labels...)
	}
}

func (c collector) attachments(gauge gauges, count counters) {
	seen := map[string]bool{}
	for _, a := range c.agent.Attachments() {
		if a.Kind == client.KindESPHome { // an offer has no counters
			continue
		}
		labels := []string{"attachment", a.Where, "device", a.Device}
		if key := naming.Printable(a.Where) + "\x00" + naming.Printable(a.Device); seen[key] {
			continue
		} else {
			seen[key] = true
		}

		gauge("attachment_up", "1 if the attachment is connected to the device or can connect, else 0.",
			flag(a.State == client.AttachmentConnected || a.State == client.AttachmentReady), labels...)
		gauge("attachment_round_trip_seconds", "Round-trip time to the device's host, or 0 if it has not been measured.", a.RTT/1000, labels...)
		count("attachment_received_bytes_total", "Bytes received from the device.", a.Received, labels...)
		count("attachment_sent_bytes_total", "Bytes sent to the device.", a.Sent, labels...)
		count("attachment_resumed_total", "Number of times that a session resumed after a broken connection.", uint64(a.Resumed), labels...)
		count("attachment_gaps_total", "Number of times that data was lost.", uint64(a.Gaps), labels...)
		count("attachment_lost_bytes_total", "Upper bound of the bytes lost, excluding gaps of unknown size.", a.Lost, labels...)
		count("attachment_refused_commands_total", "Commands that the Zigbee assist rejected because the stick did not respond in time.",
			uint64(a.Refusals), labels...)
		gauge("attachment_clients", "Connected clients of an attachment with busy: share.", float64(a.Clients), labels...)
		count("attachment_dropped_clients_total", "Clients that were disconnected because they fell behind.", uint64(a.ClientsDropped), labels...)
	}
}

func flag(is bool) float64 {
	if is {
		return 1
	}
	return 0
}

// modbusMetrics sends the counts of each unit on this host's Modbus buses.
func modbusMetrics(to chan<- prometheus.Metric, units []client.ModbusUnit, count counters) {
	times := prometheus.NewDesc("serialspan_modbus_answer_seconds", "Time from sending a request to receiving the last byte of its response.",
		[]string{"device", "unit"}, nil)
	for _, u := range units {
		unit := strconv.Itoa(u.Unit)
		labels := []string{"device", u.Device, "unit", unit}
		count("modbus_requests_total", "Requests that were sent to the unit.", u.Requests, labels...)
		count("modbus_timeouts_total", "Requests that the unit did not respond to.", u.Timeouts, labels...)
		count("modbus_crc_errors_total", "Requests whose response had an invalid CRC.", u.CRCErrors, labels...)
		count("modbus_expired_total", "Requests that waited too long, and were not sent.", u.Expired, labels...)
		count("modbus_cancelled_total", "Requests that were not sent because their program replaced them or disconnected.", u.Cancelled, labels...)
		count("modbus_refused_total", "Write requests that were rejected because the program has read-only access.", u.Refused, labels...)
		count("modbus_late_total", "Responses that arrived after their timeout.", u.Late, labels...)
		to <- prometheus.MustNewConstSummary(times, u.Answers, time.Duration(u.AnswerTime).Seconds(), nil, u.Device, unit)
	}
}
