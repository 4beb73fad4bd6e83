// Package web serves HTTP: a page for people, /metrics for Prometheus, and /livez and /readyz for
// a supervisor. Without the admin token (admin.go), everything is read-only.
//
// The files of the page are in the folder page, and embedded into the program. The browser gets
// all data by server-sent events from /live. Each event is one part of the page that has changed,
// as JSON. While a page is open, one goroutine asks the agent for the data of all open pages, and
// the agent asks the other machines.
//
// # Who may read it
//
// The page gets only data that follows from the GET routes of the control API.
//
// On a loopback address: every user of this machine. On any other address a request needs the
// token, or has to come from a proxy that checks who people are. Without either, only /livez and
// /readyz answer, which reveal nothing.
//
// A foreign web site that is open in a browser must not read our page. So a request must have this
// machine as its host, which prevents DNS rebinding, and must not come from another site.
//
// Run owns all goroutines: one that accepts, one that asks the agent, and one per connection.
package web
