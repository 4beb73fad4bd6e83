package client

// WireTraffic is what an agent has sent to other members and received, in bytes with their IP and UDP
// headers.
type WireTraffic struct {
	Sent     uint64 `json:"sent_bytes"`     // since the agent's start
	Received uint64 `json:"received_bytes"` // since the agent's start
	// PerDay is both together during the last day. In the first day it is extrapolated.
	PerDay uint64 `json:"bytes_per_day"`
	// Metered is mesh.metered.
	Metered bool `json:"metered,omitempty"`
}
