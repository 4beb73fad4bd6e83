// Package webui tests the web UI in a browser, and the metrics with Prometheus and the Grafana dashboard.
package webui
