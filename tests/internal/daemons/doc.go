// Package daemons runs the network services that agents interact with: ser2net, nginx and an mDNS responder.
package daemons
