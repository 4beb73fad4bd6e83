// Package winrights contains the permission logic for Windows: which user a process counts as, which
// access list a new file or pipe gets, and whether an existing one can be trusted. It makes no Windows
// calls, so its tests run on every system. Package mesh/system makes those calls, and passes the
// results in.
//
// Accounts are SIDs as text. Access lists are written in SDDL. References: [MS-DTYP] 2.4.2.4 (well-known
// SIDs), 2.4.3 (rights), 2.4.4 (entries) and 2.5.1 (SDDL).
package winrights

import (
	"crypto/sha256"
	"fmt"
	"hash/crc32"
	"strconv"
	"strings"
)

// Administrators is the SID of the host's group of administrators.
const Administrators = "S-1-5-32-544"

const (
	everyone         = "S-1-1-0"
	creatorOwner     = "S-1-3-0" // placeholder for the owner of a new file in a folder
	ownerRights      = "S-1-3-4" // placeholder for the object's current owner
	localSystem      = "S-1-5-18"
	users            = "S-1-5-32-545"
	trustedInstaller = "S-1-5-80-956008885-3418522649-1831038044-1853292631-2271478464"
)

// These are attributes of a group in a token. Without elevation, an administrator's token has the
// Administrators group as deny-only.
const (
	groupEnabled  = 0x04
	groupDenyOnly = 0x10
)

// firstHashed is the lowest user number for accounts that are not local to this host. See Token.Number.
const firstHashed = 1 << 30

// Token is the identity of a process. The zero value is an unknown process, which has no rights.
type Token struct {
	User   string
	Groups map[string]uint32 // maps each group's SID to its attributes
}

// isAdmin reports whether the token belongs to SYSTEM or to an elevated administrator.
func (t Token) isAdmin() bool {
	isElevated := t.User != "" && t.Groups[Administrators]&(groupEnabled|groupDenyOnly) == groupEnabled
	return t.User == localSystem || t.User == Administrators || isElevated
}

// Number returns the equivalent of a Unix user ID. That is 0 for an administrator, and -1 for an
// unknown or anonymous process. For a local account, it is the last part of the account's SID. For any
// other account, it is 2^30 plus a hash of the SID. host is the SID of this host.
func (t Token) Number(host string) int {
	const anonymous = "S-1-5-7"
	switch {
	case t.User == "", t.User == anonymous:
		return -1
	case t.isAdmin():
		return 0
	}
	last, isOwn := strings.CutPrefix(t.User, host+"-")
	number, err := strconv.Atoi(last)
	isInRange := err == nil && number > 0 && number < firstHashed
	if isOwn && isInRange {
		return number
	}
	return firstHashed + int(crc32.ChecksumIEEE([]byte(t.User))%firstHashed)
}

// Trusts reports whether an account is the token's own user, or a system account that has full control
// of the host anyway.
func (t Token) Trusts(account string) bool {
	isThisUser := account != "" && account == t.User
	return isThisUser || account == localSystem || account == Administrators || account == trustedInstaller
}

// These are access masks for files, folders and pipes.
const (
	// Read combines FILE_READ_DATA, GENERIC_READ and GENERIC_ALL.
	Read = 0x1 | 0x8000_0000 | 0x1000_0000
	// Change combines FILE_WRITE_DATA, FILE_APPEND_DATA, FILE_DELETE_CHILD, DELETE, WRITE_DAC,
	// WRITE_OWNER, GENERIC_WRITE and GENERIC_ALL. On a folder, the first two allow creating files and
	// subfolders.
	Change = 0x2 | 0x4 | 0x40 | 0x1_0000 | 0x4_0000 | 0x8_0000 | 0x4000_0000 | 0x1000_0000
	// UsePipe combines FILE_GENERIC_READ and FILE_WRITE_DATA. GENERIC_WRITE would also allow a client
	// to create an instance of the pipe, and so impersonate the agent.
	UsePipe = 0x12_0089 | 0x2
)

// These are the types of access list entries.
const (
	Allow = 0
	Deny  = 1
)

// Entry is an entry of an access list.
type Entry struct {
	Type    uint8
	Account string // empty if the type is not Allow
	Rights  uint32
}

// Access is the owner and the access list of an object.
type Access struct {
	Owner   string
	Entries []Entry
}

// NoList returns the entries that represent an object without an access list. Such an object gives
// everyone full access.
func NoList() []Entry { return []Entry{{Type: Allow, Account: everyone, Rights: Read | Change}} }

// Stranger returns an untrusted account that owns the object or has one of the rights. It errs on the
// safe side: it ignores Deny entries, treats entries of unknown types as Allow, and applies
// inherit-only entries to the folder itself.
func (t Token) Stranger(access Access, rights uint32) (account string, isOwner, found bool) {
	if !t.Trusts(access.Owner) {
		return access.Owner, true, true
	}
	for _, e := range access.Entries {
		isOwn := t.Trusts(e.Account) || e.Account == creatorOwner || e.Account == ownerRights
		if e.Type != Deny && e.Rights&rights != 0 && !isOwn {
			return e.Account, false, true
		}
	}
	return "", false, false
}

// PrivateFile returns the access list for a new file that holds a secret.
func (t Token) PrivateFile() string { return t.own("") }

// PrivateDir returns the access list of a new folder for secrets and state. Its files inherit it.
func (t Token) PrivateDir() string { return t.own("OICI") }

// SharedDir returns the access list for a new folder that holds a configuration or the executable. If
// an administrator creates the folder, all users may read and execute its files.
func (t Token) SharedDir() string {
	if t.isAdmin() {
		return t.PrivateDir() + "(A;OICI;0x1200a9;;;" + users + ")"
	}
	return t.PrivateDir()
}

// Pipe returns the access list for a control pipe. The token's user and the given accounts may use the
// pipe.
func (t Token) Pipe(accounts []string) string {
	list := t.own("")
	for _, account := range append([]string{t.User}, accounts...) {
		list += fmt.Sprintf("(A;;%#x;;;%s)", UsePipe, account)
	}
	return list
}

// own returns an access list that inherits nothing. It gives full access to SYSTEM, the administrators
// and, if the token is not elevated, its user. An elevated administrator's own account is left out,
// because programs without elevation run under that account too.
func (t Token) own(inherit string) string {
	full := func(account string) string { return "(A;" + inherit + ";FA;;;" + account + ")" }
	if t.isAdmin() {
		return "O:" + Administrators + "D:P" + full(localSystem) + full(Administrators)
	}
	return "O:" + t.User + "D:P" + full(localSystem) + full(Administrators) + full(t.User)
}

// PipeName returns the pipe name for the absolute path of a control socket. A path that already names a
// local pipe is returned unchanged, and any other path is hashed. The result therefore never refers to
// another host.
func PipeName(path string) string {
	const prefix = `\\.\pipe\`
	lower := strings.ToLower(path)
	if strings.HasPrefix(lower, prefix) {
		return path
	}
	sum := sha256.Sum256([]byte(lower))
	return fmt.Sprintf("%sserialspan-%x", prefix, sum[:12])
}
