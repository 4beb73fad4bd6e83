// Package clusters starts the small clusters of agents that many tests use.
package clusters
