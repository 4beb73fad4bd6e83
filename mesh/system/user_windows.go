package system

import (
	"sync"

	"golang.org/x/sys/windows"

	"github.com/serialspan/serialspan/mesh/internal/winrights"
)

// User returns the number of this process's user. It is 0 for SYSTEM and an elevated administrator. For
// another account of this host it is the last part of its SID, such as 1001.
func User() int { return self().Number(hostSID()) }

// UserSID returns the SID of this process's user, with or without elevation.
func UserSID() string { return self().User }

var self = sync.OnceValue(func() winrights.Token { return readToken(windows.GetCurrentProcessToken()) })

// hostSID returns the SID of this host, which is the prefix of its local accounts' SIDs. It returns ""
// if the SID is unknown.
var hostSID = sync.OnceValue(func() string {
	name, err := windows.ComputerName()
	if err != nil {
		return ""
	}
	sid, _, kind, err := windows.LookupSID("", name)
	if err != nil || kind != windows.SidTypeDomain {
		return ""
	}
	return sid.String()
})

// readToken reads the user and groups of a token. After an error, it returns the zero Token, which has
// no rights.
func readToken(token windows.Token) winrights.Token {
	user, err := token.GetTokenUser()
	if err != nil {
		return winrights.Token{}
	}
	groups, err := token.GetTokenGroups()
	if err != nil {
		return winrights.Token{}
	}
	read := winrights.Token{User: user.User.Sid.String(), Groups: map[string]uint32{}}
	for _, g := range groups.AllGroups() {
		read.Groups[g.Sid.String()] = g.Attributes
	}
	return read
}
