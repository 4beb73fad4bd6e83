package winrights_test

import (
	"strings"
	"testing"

	"github.com/serialspan/serialspan/mesh/internal/winrights"
)

const (
	host     = "S-1-5-21-1-2-3"
	anna     = host + "-1001"
	bert     = host + "-1002"
	system   = "S-1-5-18"
	admins   = "S-1-5-32-544"
	allUsers = "S-1-5-32-545"
)

var (
	service  = winrights.Token{User: system}
	elevated = winrights.Token{User: anna, Groups: map[string]uint32{admins: 0x0f, allUsers: 0x07}}
	limited  = winrights.Token{User: anna, Groups: map[string]uint32{admins: 0x10, allUsers: 0x07}}
	plain    = winrights.Token{User: bert, Groups: map[string]uint32{allUsers: 0x07}}
)

func TestOnlyElevationMakesAnAdministrator(t *testing.T) {
	for name, c := range map[string]struct {
		token winrights.Token
		want  int
	}{
		"the service":                        {service, 0},
		"an elevated administrator":          {elevated, 0},
		"an administrator without elevation": {limited, 1001},
		"a disabled group":                   {winrights.Token{User: anna, Groups: map[string]uint32{admins: 0}}, 1001},
		"enabled, but only to be denied":     {winrights.Token{User: anna, Groups: map[string]uint32{admins: 0x14}}, 1001},
		"another user":                       {plain, 1002},
		"unknown":                            {winrights.Token{}, -1},
		"unknown, with groups":               {winrights.Token{Groups: elevated.Groups}, -1},
		"anonymous":                          {winrights.Token{User: "S-1-5-7"}, -1},
	} {
		if have := c.token.Number(host); have != c.want {
			t.Errorf("%s is user %d, want %d", name, have, c.want)
		}
	}
}

func TestForeignAccountsHaveNumbersOfTheirOwn(t *testing.T) {
	for _, known := range []string{host, ""} {
		seen := map[int]string{0: "an administrator", -1: "unknown"}
		for _, sid := range []string{anna, "S-1-5-21-7-8-9-1001", host + "3-1001", host + "-0", host + "-1-1001", "S-1-5-19", "S-1-12-1-5-6-7-1001"} {
			number := winrights.Token{User: sid}.Number(known)
			if other, ok := seen[number]; ok || number < 0 {
				t.Errorf("%s has the number %d (also used by %q), want a unique positive number", sid, number, other)
			}
			seen[number] = sid
		}
	}
}

func TestStranger(t *testing.T) {
	const (
		full, readAndExecute, attributes = 0x1f01ff, 0x1200a9, 0x100080
		private, trusted                 = winrights.Read | winrights.Change, winrights.Change
	)
	allow := func(account string, rights uint32) winrights.Entry {
		return winrights.Entry{Type: winrights.Allow, Account: account, Rights: rights}
	}
	of := func(owner string, more ...winrights.Entry) winrights.Access {
		return winrights.Access{Owner: owner, Entries: append([]winrights.Entry{allow(system, full), allow(admins, full)}, more...)}
	}

	for name, c := range map[string]struct {
		token  winrights.Token
		access winrights.Access
		rights uint32
		want   string
	}{
		"the service's secret":               {service, of(admins), private, "none"},
		"a user's secret":                    {plain, of(bert, allow(bert, full)), private, "none"},
		"a user's secret, for the service":   {service, of(anna, allow(anna, full)), private, "owner " + anna},
		"a folder that a user made first":    {elevated, of(bert), trusted, "owner " + bert},
		"no owner":                           {winrights.Token{}, of(""), trusted, "owner "},
		"a secret that all can read":         {service, of(admins, allow(allUsers, readAndExecute)), private, allUsers},
		"a configuration that all can read":  {service, of(admins, allow(allUsers, readAndExecute)), trusted, "none"},
		"the list of ProgramData":            {service, of(system, allow("S-1-3-0", 0x1000_0000), allow(allUsers, 0x116)), trusted, allUsers},
		"the owner of new files":             {service, of(system, allow("S-1-3-0", 0x1000_0000)), private, "none"},
		"only the attributes":                {service, of(admins, allow(bert, attributes)), private, "none"},
		"the right to change the list":       {service, of(admins, allow(bert, 0x4_0000)), private, bert},
		"the right to take it":               {service, of(admins, allow(bert, 0x8_0000)), trusted, bert},
		"the right to delete in a folder":    {service, of(admins, allow(bert, 0x40)), trusted, bert},
		"generic read":                       {service, of(admins, allow(bert, 0x8000_0000)), private, bert},
		"an administrator without elevation": {service, of(admins, allow(anna, full)), trusted, anna},
		"denied":                             {service, of(admins, winrights.Entry{Type: winrights.Deny, Rights: full}), private, "none"},
		"an entry with a condition":          {service, of(admins, winrights.Entry{Type: 9, Rights: full}), private, ""},
		"no list":                            {service, winrights.Access{Owner: admins, Entries: winrights.NoList()}, trusted, "S-1-1-0"},
	} {
		have, isOwner, found := c.token.Stranger(c.access, c.rights)
		if isOwner {
			have = "owner " + have
		} else if !found {
			have = "none"
		}
		if have != c.want {
			t.Errorf("%s: the stranger is %q, want %q", name, have, c.want)
		}
	}
}

func TestNewAccessLists(t *testing.T) {
	short := strings.NewReplacer(system, "SY", admins, "BA", allUsers, "BU", anna, "anna", bert, "bert")
	for _, c := range [][2]string{
		{elevated.PrivateFile(), "O:BAD:P(A;;FA;;;SY)(A;;FA;;;BA)"},
		{limited.PrivateFile(), "O:annaD:P(A;;FA;;;SY)(A;;FA;;;BA)(A;;FA;;;anna)"},
		{service.PrivateDir(), "O:BAD:P(A;OICI;FA;;;SY)(A;OICI;FA;;;BA)"},
		{elevated.SharedDir(), "O:BAD:P(A;OICI;FA;;;SY)(A;OICI;FA;;;BA)(A;OICI;0x1200a9;;;BU)"},
		{plain.SharedDir(), "O:bertD:P(A;OICI;FA;;;SY)(A;OICI;FA;;;BA)(A;OICI;FA;;;bert)"},
		{service.Pipe([]string{anna}), "O:BAD:P(A;;FA;;;SY)(A;;FA;;;BA)(A;;0x12008b;;;SY)(A;;0x12008b;;;anna)"},
	} {
		if have := short.Replace(c[0]); have != c[1] {
			t.Errorf("the list is %s, want %s", have, c[1])
		}
	}
}

func TestPipeName(t *testing.T) {
	if have := winrights.PipeName(`\\.\PIPE\mine`); have != `\\.\PIPE\mine` {
		t.Errorf("PipeName of a local pipe = %s, want it unchanged", have)
	}
	one := winrights.PipeName(`C:\a\agent.sock`)
	if one != winrights.PipeName(`c:\A\agent.sock`) || one == winrights.PipeName(`C:\b\agent.sock`) {
		t.Error("paths must have the same pipe if they differ in case, and only then")
	}
	if have := winrights.PipeName(`\\other\pipe\serialspan`); !strings.HasPrefix(have, `\\.\pipe\serialspan-`) {
		t.Errorf("PipeName of a remote pipe = %s, want a local pipe", have)
	}
}
