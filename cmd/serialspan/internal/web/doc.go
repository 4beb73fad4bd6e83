// Package web serves the web UI, /metrics for Prometheus, and /livez and /readyz for a supervisor. Without
// the admin token (admin.go) or a sign-in link (sign_ins.go), everything is read-only. The buttons that add hosts and
// attach devices (setup.go, attach.go) accept only the sign-in with a one-time code.
//
// The files of the web UI are in the directory "page", and are embedded in the program. The browser
// receives all data as server-sent events from /live. Each event holds one changed part of the page, as
// JSON. While any page is open, one goroutine polls the agent on behalf of all open pages, and the agent
// queries the other hosts.
//
// # Who may read it
//
// The web UI shows only data that can be derived from the GET routes of the control API. Its forms also
// name the control socket, the directory of the links, and the path or port that Attach would choose.
//
// On a loopback address, every user of this host may read it. On any other address, a request needs the
// token, or must come from a proxy that authenticates its users. Otherwise only /livez and /readyz
// respond, and they reveal nothing.
//
// Another web site that is open in the same browser must not be able to read the web UI. So a request's
// Host header must name this host, which prevents DNS rebinding, and cross-site requests are rejected.
//
// # Sign-in links
//
// A code is issued only to root and the agent's user, and only while the agent holds the web UI's port. The link names the bound IP
// address, because localhost could lead to another program on ::1. The code is in the URL's fragment, which the page removes at once
// and exchanges for a temporary token. Each has 128 random bits, and expires by the monotonic clock, which may stop in a suspend.
//
// The page keeps that token in sessionStorage if it is unframed and at the root of an IP address, and otherwise in memory, like the
// admin token. It never uses a cookie. "Open in a new tab" hands the token over with one postMessage to the page's own origin, so
// signing out in either tab ends both. When a sign-in ends, its monitors release their devices.
//
// A terminal responds to a device's queries, such as that for the cursor, only while its tab is the device's only writer.
//
// Run owns all goroutines: one that accepts connections, one that polls the agent, and one per connection.
package web
