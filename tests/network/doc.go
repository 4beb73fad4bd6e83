// Package network tests how agents join and reach each other through NAT, relays, KubeSpan and outages.
package network
