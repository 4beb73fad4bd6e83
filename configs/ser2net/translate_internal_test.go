package ser2net

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/serialspan/serialspan/registry/naming"
)

func matchPath(path string) string { return "{path: " + strconv.Quote(path) + "}" }

// one returns a file with one connection.
func one(accepter, connector string, options ...string) string {
	return fmt.Sprintf("connection: &c%x\n  accepter: %s\n  connector: %s\n  options: {%s}\n", accepter, accepter, connector, strings.Join(options, ", "))
}

func ttyWith(words string) string       { return one("tcp,1", "serialdev,/dev/x,"+words) }
func portWith(options ...string) string { return one("tcp,1", "/dev/x", options...) }

func TestOptionTranslation(t *testing.T) {
	for _, row := range []struct{ file, want string }{
		{ttyWith("19200e71,rtscts,rtscts=False"), "line: 19200e71\n"},
		{ttyWith("19200e71,rtscts=Yes"), "line: 19200e71/rtscts\n"},
		{portWith("kickolduser: TRUE", "no-acc-to-con: On"), "read_only: true"},
		{"default: {name: rtscts, value: True}\n" + ttyWith("19200e71"), "line: 19200e71/rtscts\n"},
		{ttyWith("19200e71,xonxoff,rtscts,xonxoff=false,-RTSCTS"), "line: 19200e71\n"},
		{ttyWith("\n    38400n81\n    xonxoff local"), "line: 38400n81/xonxoff\n"},
		{ttyWith("EVEN,7DATABITS,115200"), "line: 115200e71\n"},
		{ttyWith("speed=300O,2stopbits,5DATABITS"), "line: 300o51.5\n"},
		{ttyWith("rtscts,xonxoff"), "xonxoff: only one kind of flow control"},
		{ttyWith("dtr,rts=0"), "dtr: \"on\"\n      rts: \"off\""},
		{ttyWith("rs485=0:2:rts_after_send:rx_during_tx:terminate_bus"), `{on: true, after_send: 2ms, rts_on_send: "off", rts_after_send: "on", receive_during_send: true, terminate: true}`},
		{ttyWith("local"), "busy: refuse\n      close_unused: true"},
		{one("ipv4,tcp,1", "/dev/x"), `"0.0.0.0:1"`},
		{one("tcp,ipv6,1", "/dev/x"), `"[::]:1", expose: true, from: ["::/0"]`},
		{one("tcp,0.0.0.0,1,::,1", "/dev/x"), `"[::]:1", expose: true, busy`},
		{one("ipv4,127.0.0.1,1,2", "/dev/x"), `"0.0.0.0:2"`},
		{one("ipv6,tcp,::1,1,2", "/dev/x"), `"[::]:2", expose: true, from: ["::/0"]`},
		{one("tcp,ipv4,127.0.0.1,1,2", "/dev/x"), `"[::]:2", expose: true, busy`},
		{portWith(`remaddr: "ipv6,fd00::1,0,localhost,0"`), `from: ["fd00::1", "::1"]`},
		{"BANNER:b:\\\n------\n1:raw:0:/dev/x:b", "banner: has no equivalent"},
		{one("unix(perm=660,group=dialout),/run/x", "/dev/x"), `unix: {link: "/run/x", mode: "0660", group: "dialout"}`},
		{one("tcp,1", "keepopen,tcp,nport,4001"), `connect: "tcp://nport:4001"`},
		{one("tcp,1", "keepopen,tcp,nport,4001"), "hangup: never}"},
		{one("tcp,1", "keepopen(retry-time=500),serialdev,/dev/x"), "hangup: never}"},
		{one("tcp,1", "keepopen,serialdev,/dev/x", "no-acc-to-con: true"), "read_only: true, busy: refuse, hangup: never}"},
		{one("tcp,1", "telnet(rfc2217),tcp,::1,4001"), `connect: "rfc2217://[::1]:4001"`},
		{one("telnet(rfc2217,mode=server),tcp,1", "/dev/x"), `rfc2217: "[::]:1"`},
		{one("telnet(rfc2217,winsize=false,drain_timeout=-1),tcp(tcpd=on,tcpdname=ser2net),1", "/dev/x"), `rfc2217: "[::]:1"`},
		{"default: {name: mode, value: server}\n" + one("telnet(rfc2217),tcp,1", "/dev/x"), `rfc2217: "[::]:1"`},
		{"default: {name: nostack, value: false}\n" + portWith(`connback: ""`), `tcp: "[::]:1"`},
		{one("tcp,1", "telnet(rfc2217,mode=client),tcp(drain_timeout=-1),::1,4001"), `connect: "rfc2217://[::1]:4001"`},
		{one("tcp,1", "serialdev(wronly=false,rdonly=false),/dev/x"), `{path: "/dev/x"}`},
		{one("tcp,1", "unix,/run/vm"), `connect: "unix:/run/vm"`},
		{portWith(`remaddr: "10.0.0.7,0;10.1.0.9/16,0"`, `remaddr: "tcp,fd00::1,0"`), `from: ["10.0.0.7", "10.1.0.0/16", "fd00::1"]`},
		{portWith(`remaddr: "localhost,0"`), `from: ["127.0.0.1"]`},
		{"default: {name: speed, value: 300}\n" + portWith(), "cannot open such a tty"},
		{portWith("max-connections: 4", "no-acc-to-con: true"), "read_only: true, busy: share, max_clients: 4}"},
		{portWith("max-connections: 1000"), "max-connections: at most 256"},
		{portWith("chardelay-min: 50000", "chardelay-max: 100000"), "gather: 50ms, hangup: replug}"},
		{portWith("chardelay-scale: 96"), "gather: 10ms, hangup: replug}"},
		{portWith("chardelay-min: 50000", "chardelay: false"), "busy: refuse, hangup: replug}"},
		{portWith(`banner: "*{/etc/motd}"`), "banner: has no equivalent"},
		{ttyWith("300") + one("tcp,2", "/dev/x,1200", "no-acc-to-con: true"), "line: 1200n81\n"},
		{ttyWith("300") + one("tcp,2", "/dev/x,1200"), "line: 300n81, busy: refuse, hangup: replug}"},
		{"default: {name: speed, value: 300, class: serialdev}\ndefault: {name: speed, value: 600}\n" + portWith(), "line: 300n81\n"},
		{"default: {name: speed, value: 300, class: serialdev}\ndelete_default: {name: speed, class: serialdev}\n" + portWith(), "line: 9600n81\n"},
		{portWith() + "default: {name: speed, value: 300}\n", "line: 9600n81\n"},
		{"default: {name: remaddr, value: '10.0.0.7,0'}\n" + portWith(), `from: ["10.0.0.7"]`},
		{"define: &a 300\n...\n%YAML 1.1\n---\ndefine: &b '*(a)e71'\n" + ttyWith("*(b)"), "line: 300e71\n"},
		{"defines: {a: 300}\ndefaults: {rtscts: {value: true}}\nconnections: {c: {accepter: '1', connector: '/dev/x,=(a)'}}", "line: 300n81/rtscts\n"},
		{"\ufeff1:raw:0:/dev/x:115200,8DATABITS,NONE,\\\r\n2STOPBITS\r\n", "line: 115200n82\n"},
		{"DEVICE:d:/dev/a:1.2\n1:raw:0:d:19200", `{path: "/dev/a:1.2"}`},
		{"DEFAULT:databits:7\nDEFAULT:parity:even\nDEFAULT:speed:300\n1:raw:0:/dev/x", "line: 300e71\n"},
		{"RS485CONF:r:1:0:0:1\n1:raw:0:/dev/x:rs485=r", `before_send: 1ms, rts_on_send: "off", rts_after_send: "on", receive_during_send: true}`},
		{"ipv6,::1,1:telnet:0:/dev/x:remctl remaddr=::1,0 kickolduser", `rfc2217: "[::1]:1", from: ["::1"], hangup: replug}`},
	} {
		imported, err := Read([]byte(row.file), "n", matchPath)
		if err != nil || len(imported.LeftOut) > 0 || !strings.Contains(imported.Document(), row.want) {
			t.Errorf("%s\nwant %q and nothing left out, got error %v and\n%s", row.file, row.want, err, imported.Document())
		}
	}
}

func TestLeftOut(t *testing.T) {
	for _, row := range []struct{ file, reason string }{
		{ttyWith("9600 8N1"), `"8N1" is not a ser2net line setting`},
		{ttyWith("rtscts=maybe"), "use true or false"},
		{ttyWith("rs485=1:0:1:0"), "rs485=1:0:1:0 is not valid"},
		{ttyWith("*(rate)"), `"rate" is not defined`},
		{ttyWith("*{/etc/rate}"), "another file"},
		{ttyWith("wronly"), "wronly"},
		{one("tcp,1", "serialdev(rdonly),/dev/x"), "rdonly"},
		{one("telnet(mode=client),tcp,1", "/dev/x"), "use mode=server"},
		{one("tcp,1", "telnet(rfc2217,mode=server),tcp,h,23"), "use mode=client"},
		{"default: {name: mode, value: client}\n" + one("telnet,tcp,1", "/dev/x"), "use mode=server"},
		{one("tcp(tcpdname=consoles),1", "/dev/x"), "tcpdname"},
		{portWith(`connback: "tcp,h,1"`), "connecting back"},
		{one("tcp,1", "serialdev,/dev/x 9600"), "followed by a comma"},
		{one("tcp,1", "telnet,tcp,h,23"), "only be imported with rfc2217"},
		{one("tcp,1", "ipmisol,lan -P hush host"), "ipmisol is not a serial port"},
		{"connection: &c\n  accepter: certauth(password=hush),ssl,tcp,1\n  connector: /dev/x", "no encryption or login"},
		{one("udp,1", "/dev/x"), "udp has no equivalent"},
		{one("tcp,gateway.lan,1", "/dev/x"), "not a plain IP address"},
		{one("unix(permusers=a),/run/x", "/dev/x"), "permusers"},
		{portWith(`remaddr: "10.0.0.7,5000"`), "a client's port"},
		{portWith(`remaddr: "laptop,0"`), "not a plain IP address"},
		{portWith(`remaddr: "0.0.0.0/0,0"`), "not a valid prefix"},
		{portWith(`remaddr: "!10.0.0.7,5000"`), "connecting back"},
		{portWith(`remadr: "10.0.0.7,0"`), `"remadr" is not a ser2net option`},
		{portWith("no-con-to-acc: true"), "no-con-to-acc"},
		{one("tcp,ipv6,1", "/dev/x", `remaddr: "10.0.0.7,0"`), "IPv6 only"},
		{"default: {name: remadr, value: x}\n" + portWith(), `"remadr" is unknown`},
		{portWith(`remaddr: " "`), "has no address"},
		{portWith(`remaddr: ","`), "has no address"},
		{"default: {name: remaddr, value: '10.0.0.7,0'}\ndefault: {name: remaddr}\n" + portWith(), "has no value"},
		{"DEFAULT:remaddr:10.0.0.7:0\n1:raw:0:/dev/x", `"0" is not a class`},
		{"DEFAULT:speed::115200\n1:raw:0:/dev/x", "is not a class"},
		{one("unix(perm=000),/run/x", "/dev/x"), "perm=000"},
		{"1:rawlp:0:/dev/lp0", "rawlp"},
		{"1:raw:0:/dev/x:9600 # the boiler", `"#" is not a ser2net option`},
	} {
		imported, err := Read([]byte(row.file), "n", matchPath)
		if err != nil {
			t.Errorf("%s\nRead: %v", row.file, err)
		}
		if imported.HasAttachments() || imported.Rules != "" {
			t.Errorf("%s\nwant no attachments or rules, got\n%s", row.file, imported.Document())
		}
		if len(imported.LeftOut) != 1 || !strings.Contains(imported.LeftOut[0], row.reason) {
			t.Errorf("%s\nLeftOut = %q, want one reason containing %q", row.file, imported.LeftOut, row.reason)
		}
		if all := fmt.Sprint(imported); strings.Contains(all, "hush") {
			t.Errorf("a password is printed: %s", all)
		}
	}

	for _, second := range []string{one("tcp,127.0.0.1,1", "/dev/y"), one("tcp,2", "/dev/x,dtr=off"), portWith(), "rotator: &r {accepter: '2'}"} {
		if imported, err := Read([]byte(portWith()+second), "n", matchPath); err != nil || len(imported.LeftOut) != 1 || strings.Count(imported.Attachments, "- {") != 1 {
			t.Errorf("%s\nwant one attachment and one connection left out, got error %v and\n%s", second, err, imported.Document())
		}
	}
}

// folder writes files to a temporary directory, replacing DIR in their contents with its path.
func folder(t *testing.T, files map[string]string) string {
	t.Helper()
	dir := t.TempDir()
	for name, text := range files {
		if err := os.WriteFile(filepath.Join(dir, name), []byte(strings.ReplaceAll(text, "DIR", dir)), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	return dir
}

func TestInclude(t *testing.T) {
	dir := folder(t, map[string]string{
		"main": "define: &rate 115200n81\ndefine: &tty /dev/y\ninclude: DIR/*.yaml\n" + one("tcp,3", "/dev/z"), ".hidden.yaml": "wrong: 1",
		"a.yaml": ttyWith("*(rate)"), "b.yaml": one("tcp,2", "*tty") + "default: {name: speed, value: 300}",
		"circle": "include: DIR/circle", "missing": "include: DIR/none\n" + portWith(), "device": "include: /dev/zero", "home": "include: ~/x",
		"broken": "\n\ninclude: DIR/tab", "tab": "%YAML 1.1\n---\nconnection: &a\n\taccepter: 1\n",
		"wide": strings.Repeat("include: DIR/wider\n", 100), "wider": strings.Repeat("include: DIR/empty\n", 100), "empty": "",
	})
	read := func(ctx context.Context, name string) (Import, error) {
		data, err := readLimited(filepath.Join(dir, name))
		if err != nil {
			t.Fatal(err)
		}
		return (&reader{host: inspect(ctx, dir)}).translate(data, "n", matchPath)
	}

	imported, err := read(t.Context(), "main")
	for _, want := range []string{"115200n81", "/dev/y", "300n81"} {
		if !strings.Contains(imported.Rules, want) {
			t.Errorf("want %s in the rules, got error %v and\n%s", want, err, imported.Document())
		}
	}
	if late := slices.DeleteFunc(imported.Differences, func(d string) bool { return !strings.Contains(d, "follows an include") }); len(late) != 1 {
		t.Errorf("notes about connections that follow an include = %q, want 1", late)
	}

	for name, want := range map[string]string{
		"circle": "nested more than", "missing": "does not exist", "device": "not a regular file", "home": "environment", "broken": `tab": line 4: `, "wide": "more than 5000 includes",
	} {
		if _, err := read(t.Context(), name); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: read returned %v, want an error containing %q", name, err, want)
		}
	}

	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	if _, err := read(ctx, "main"); !errors.Is(err, context.Canceled) {
		t.Errorf("read with a cancelled context returned %v, want context.Canceled", err)
	}
}

func TestHost(t *testing.T) {
	for _, row := range []struct {
		file, text string
		limits     bool
	}{
		{"hosts.deny", "# ALL: PARANOID\nsshd: ALL\n", false}, {"hosts.deny", "ALL: ALL\n", true}, {"hosts.deny", "sshd, ser2net : 10.\n", true},
		{"hosts.allow", "ser2net: 10.\n", false}, {"hosts.allow", "ser2net: ALL: DENY\n", true},
		{"hosts.deny", "1: ALL\n", true}, {"hosts.deny", "22, sshd*: ALL\n", false}, {"hosts.deny", "ser2*@10.0.0.1: ALL\n", true}, {"hosts.deny", "KNOWN: ALL\n", true},
		{"hosts.allow", "ALL: 10.: twist /bin/echo no\n", true}, {"hosts.allow", "ser2net: ALL: aclexec /bin/check %a\n", true},
	} {
		r := reader{host: inspect(t.Context(), folder(t, map[string]string{row.file: row.text}))}
		imported, err := r.translate([]byte(portWith()+"connection: &b {accepter: 'tcp(tcpd=off),2', connector: /dev/y}"), "n", matchPath)
		if err != nil || (imported.Moves[0].Now == "") != row.limits || imported.Moves[1].Now == "" {
			t.Errorf("%+v: want the first connection left out only if access is limited, and the second imported; got error %v and\n%s", row, err, imported.Document())
		}
	}

	unreadable := t.TempDir()
	if err := os.Mkdir(filepath.Join(unreadable, "hosts.deny"), 0o700); err != nil { // a directory, because permissions do not stop root
		t.Fatal(err)
	}
	if imported, err := (&reader{host: inspect(t.Context(), unreadable)}).translate([]byte(portWith()), "n", matchPath); err != nil || imported.HasAttachments() {
		t.Errorf("unreadable hosts.deny: want no attachments, got error %v and\n%s", err, imported.Document())
	}

	if !localhost6Line.MatchString("::1\tlocalhost ip6-localhost\n") || localhost6Line.MatchString("::1 ip6-localhost\n127.0.0.1 localhost\n") {
		t.Error("localhost6Line must match /etc/hosts exactly when it maps localhost to ::1")
	}

	r := reader{host: &host{localhost6: true}}
	if imported, err := r.translate([]byte("localhost,1:raw:0:/dev/x"), "n", matchPath); err != nil || imported.Moves[0].Now != "tcp 127.0.0.1:1 [::1]:1" {
		t.Errorf("want localhost to listen on both 127.0.0.1 and ::1, got error %v and\n%s", err, imported.Document())
	}
}

func TestLimits(t *testing.T) {
	doubling := "define: &a0 xxxxxxxx\n"
	for i := range 60 {
		doubling += fmt.Sprintf("define: &a%d '*(a%d)*(a%[2]d)'\n", i+1, i)
	}
	for want, file := range map[string]string{
		"1048576 bytes":          portWith() + strings.Repeat("#", maxSize),
		"after references":       doubling,
		"defaults are filled in": "DEVICE:d:/" + strings.Repeat("x", 4000) + "\n" + strings.Repeat("1:raw:0:d\n", 2000),
		"5000 connections":       strings.Repeat("1:raw:0:/x\n", maxConnections+1),
		"keys and values":        "1:raw:0:/x:" + strings.Repeat("300 ", maxNodes+1),
	} {
		if _, err := Read([]byte(file), "n", matchPath); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("Read returned %v, want an error containing %q", err, want)
		}
	}
}

func TestDeviceNamesWithLongNodeName(t *testing.T) {
	var file strings.Builder
	for i := range 120 {
		fmt.Fprintf(&file, "%d:raw:0:/dev/ttyS%[1]d\n", i+1)
	}
	imported, err := Read([]byte(file.String()), strings.Repeat("a", 63), matchPath)
	names := map[string]bool{}
	for _, m := range imported.Moves {
		names[m.Device] = naming.Valid(m.Device)
	}
	if err != nil || len(names) != 120 || slices.Contains(slices.Collect(maps.Values(names)), false) {
		t.Errorf("got error %v and names %v, want 120 distinct valid names", err, names)
	}
}
