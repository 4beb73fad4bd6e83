// Package client gives Go programs access to the cluster's devices through the local agent.
// [Client.OpenPort] opens a device by name, as a port that implements serial.Port from go.bug.st/serial.
// [Client.Dial] opens it as a net.Conn.
// A [Client] can also monitor devices, create and remove attachments, and list members, devices and
// sessions. The package defines the types of the control API, which the agent and the commands share.
//
// A client connects only to the agent's socket, and never opens a tty. The session of a port or monitor
// runs in the calling program, so it survives a restart of the local agent. Close waits for the
// session's goroutines to finish.
//
// # The control API, version serialspan/v1
//
// HTTP/1.1 with JSON on a UNIX socket. Every response is an object with "api": "serialspan/v1"; lists
// have their own key in it. Later releases only add keys to a version, so readers must ignore
// unknown keys.
//
//	GET    /v1/status                          Status, with "nodes" and "devices" as below
//	GET    /v1/nodes                           {"nodes": [Node…]}
//	GET    /v1/devices                         {"devices": [Device…]}
//	GET    /v1/ports                           {"ports": [SerialPort…]}
//	GET    /v1/gateways                        {"gateways": [Gateway…]}; takes up to 1 s
//	GET    /v1/attachments                     {"attachments": [Attachment…]}
//	GET    /v1/sessions                        {"sessions": [Session…]}
//	GET    /v1/events[?device=NAME[@NODE]]     {"events": [Event…]}
//	GET    /v1/resolve?name=NAME[@NODE]        Resolution
//	GET    /v1/esphome                         ESPHomeAnswer
//	GET    /v1/nodes/report?node=NAME          HostReport; asks that member
//	GET    /v1/ui                              WebUIAnswer
//	POST   /v1/ui/code                         WebUIAnswer, with a code that signs a browser in
//	POST   /v1/accept?name=NAME[@NODE]         Resolution; accepts the stick that now has the name
//	POST   /v1/connect?node=NAME               {}; connects to a member ahead of an open
//	POST   /v1/events                          use.Incident → {}; see "Sessions of programs"
//	POST   /v1/ping?node=NAME                  Pong
//	POST   /v1/sizes                           {"paths": [PathSize…]}; takes up to 8 s
//	POST   /v1/signal                          SignalRequest → {}
//	POST   /v1/invite                          Invitation
//	POST   /v1/secret/rotate                   RotateRequest → {"number": …}; "key" of Status shows the progress
//	POST   /v1/nodes/remove?node=NAME          Removal; with keep_secret=true, it never rotates the secret
//	POST   /v1/nodes/preview-removal           RemovalPreviewRequest → RemovalPreview; changes nothing
//	POST   /v1/restart                         {}
//	POST   /v1/board/accept                    BoardAnswer
//	POST   /v1/separate                        SeparateRequest → SeparateAnswer
//	POST   /v1/ports                           PublishRequest → SerialPort
//	DELETE /v1/ports?port=PORT                 SerialPort; path, name of the tty or of its device
//	PUT    /v1/declared                        DeclareRequest → {}
//	POST   /v1/attachments                     AttachmentSpec → Attachment
//	POST   /v1/esphome                         OfferRequest → OfferAnswer; takes up to 15 s
//	DELETE /v1/attachments/{id}                Attachment; id, link path, address or device
//	POST   /v1/sessions?device=NAME            Upgrade: serialspan-session → 103, 101, then frames of bridge/session
//	                                           with &history=1 it also finds an unplugged device
//
// The lists from status to events, except gateways, accept ?watch=1.
// The response is then one JSON object per line
// (application/x-ndjson): the first immediately, and another after each change, until the client closes
// the connection or the agent exits. These do not count as changes on their own: ages (uptime_s, since_s,
// heard_s), round trips in sessions and status, and small differences of skew_s. For events, each
// line has only the new ones.
//
// An agent needs up to 10 s after starting to hear from the other members (Status.Starting). A watch of the
// devices begins after that. A request that names a device or a member waits until the name is found,
// or until then. A request for a session waits only with first=1, and for 4 s at most.
//
// Only root and the agent's own user may invite, rotate the secret, remove hosts, restart the agent,
// accept sticks and boards, separate a copy, ask a member for its report, publish or unpublish ports,
// and get a sign-in code.
//
// An error is an HTTP status ≥ 400 with {"error": {"code": …, "text": …,
// "next": …}}; Code lists the codes.
//
// # Sessions of programs
//
// Each stream of a session is one request. When the agent has found the device, it responds with 103, with
// the Device in the header Serialspan-Device, and the round trip to its owner, such as "1.2s", in
// Serialspan-Round-Trip. When it has reached the device's owner, it responds with 101,
// and from then on forwards the frames of package bridge/session. The first frame is the program's
// OPEN. In it, the agent sets the name that the device has at its owner. It also replaces the
// session's ID, so that no other user of this host can take over the session.
//
//   - After an agent starts, a name may not resolve for a while. To resume a session then, a program
//     adds node=NODEID.
//   - After an error response, the connection stays open until another attempt may succeed. A program that
//     does not want to wait closes it.
//   - If the program ends the connection without a CLOSE, the agent ends the session: the program has
//     died. To replace a stream, a program keeps the old connection until the owner has responded on
//     the new one. With keep=1 the session does not end: another program can resume it.
//   - If the agent ends the connection without a CLOSE, the program can resume the session.
//   - A program posts the outages, hang-ups and gaps of its session to /v1/events. Their events name its user.
//     If the key "problem" holds the code of a program's Modbus or hang-up problem, the agent's status shows it for a
//     minute.
package client
