package system

import (
	"fmt"
	"io/fs"
	"os"
	"unsafe"

	"golang.org/x/sys/windows"

	"github.com/serialspan/serialspan/mesh/internal/winrights"
	"github.com/serialspan/serialspan/mesh/problem"
)

// attributes converts an access list in SDDL to the structure that Windows needs to create an object.
func attributes(sddl string) (*windows.SecurityAttributes, error) {
	descriptor, err := windows.SecurityDescriptorFromString(sddl)
	if err != nil {
		return nil, fmt.Errorf("create access list %s: %w", sddl, err)
	}
	return &windows.SecurityAttributes{Length: uint32(unsafe.Sizeof(windows.SecurityAttributes{})), SecurityDescriptor: descriptor}, nil
}

// readAccess returns the owner and the access list of an open file, folder or pipe.
func readAccess(h windows.Handle) (winrights.Access, error) {
	descriptor, err := windows.GetSecurityInfo(h, windows.SE_FILE_OBJECT, windows.OWNER_SECURITY_INFORMATION|windows.DACL_SECURITY_INFORMATION)
	if err != nil {
		return winrights.Access{}, fmt.Errorf("read its access list: %w", err)
	}

	var access winrights.Access
	if owner, _, err := descriptor.Owner(); err == nil && owner != nil {
		access.Owner = owner.String()
	}

	list, _, err := descriptor.DACL()
	if err != nil || list == nil { // there is no access list, as on a FAT disk
		access.Entries = winrights.NoList()
		return access, nil
	}
	for i := range uint32(list.AceCount) {
		var ace *windows.ACCESS_ALLOWED_ACE
		if err := windows.GetAce(list, i, &ace); err != nil {
			return winrights.Access{}, fmt.Errorf("read its access list: %w", err)
		}
		entry := winrights.Entry{Type: ace.Header.AceType, Rights: uint32(ace.Mask)}
		if entry.Type == winrights.Allow { // other entry types store their SID at a different offset
			entry.Account = (*windows.SID)(unsafe.Pointer(&ace.SidStart)).String()
		}
		access.Entries = append(access.Entries, entry)
	}
	return access, nil
}

// accessAt is like readAccess, but opens a path. flags is passed to CreateFile.
func accessAt(path string, flags uint32) (winrights.Access, error) {
	name, err := windows.UTF16PtrFromString(path)
	if err != nil {
		return winrights.Access{}, &fs.PathError{Op: "open", Path: path, Err: err}
	}
	const shared = windows.FILE_SHARE_READ | windows.FILE_SHARE_WRITE | windows.FILE_SHARE_DELETE
	h, err := windows.CreateFile(name, windows.READ_CONTROL, shared, nil, windows.OPEN_EXISTING, flags|windows.FILE_FLAG_BACKUP_SEMANTICS, 0)
	if err != nil {
		return winrights.Access{}, &fs.PathError{Op: "open", Path: path, Err: err}
	}
	defer windows.CloseHandle(h)
	return readAccess(h)
}

// CheckPrivate returns an error that wraps ErrExposed if others own the file, or can read or change it.
func CheckPrivate(f *os.File) error {
	access, err := readAccess(windows.Handle(f.Fd()))
	if err != nil {
		return err
	}
	return judge(f.Name(), access, winrights.Read|winrights.Change)
}

// CheckTrusted returns an error if others own a file or folder, or can change it.
func CheckTrusted(path string) error { return checkPath(path, winrights.Change) }

// checkPath returns an error if an untrusted account has one of the rights to a path. For a link or a
// junction, it checks both the link and its target.
func checkPath(path string, rights uint32) error {
	for _, flags := range [...]uint32{windows.FILE_FLAG_OPEN_REPARSE_POINT, 0} {
		access, err := accessAt(path, flags)
		if err != nil {
			return err
		}
		if err := judge(path, access, rights); err != nil {
			return fmt.Errorf("%s: %w", path, err)
		}
	}
	return nil
}

// judge returns an error if an untrusted account owns the object or has one of the rights. The error
// names the account, and explains the fix.
func judge(path string, access winrights.Access, rights uint32) error {
	other, isOwner, found := self().Stranger(access, rights)
	fault := ErrExposed
	if rights&winrights.Read == 0 {
		fault = errUntrusted
	}
	switch {
	case !found:
		return nil
	case isOwner:
		return problem.Advise(fmt.Errorf("it belongs to %s, so %w", accountName(other), fault),
			fmt.Sprintf(`remove it, or if you trust its content, run as an elevated administrator: icacls "%s" /setowner *%s`,
				path, winrights.Administrators))
	}
	return problem.Advise(fmt.Errorf("its access list includes %s, so %w", accountName(other), fault),
		"remove that entry in the file's properties, under Security")
}

// accountName returns the account name for a SID, or the SID itself if the lookup fails.
func accountName(text string) string {
	sid, err := windows.StringToSid(text)
	if err != nil {
		return "an unknown account"
	}
	if name, _, _, err := sid.LookupAccount(""); err == nil {
		return name
	}
	return text
}

// Owner returns the number of the user who owns a file (see User). It returns UnknownUser after an
// error.
func Owner(path string) int {
	access, err := accessAt(path, 0)
	if err != nil {
		return UnknownUser
	}
	if access.Owner == self().User { // use our own number, which is 0 if this process is elevated
		return User()
	}
	return winrights.Token{User: access.Owner}.Number(hostSID())
}

// CopyAccess gives a new file the access list of an old one.
func CopyAccess(fresh, old string) error {
	descriptor, err := windows.GetNamedSecurityInfo(old, windows.SE_FILE_OBJECT, windows.DACL_SECURITY_INFORMATION)
	if err != nil {
		return fmt.Errorf("read access list: %w", err)
	}
	list, _, err := descriptor.DACL()
	if err != nil {
		return fmt.Errorf("read access list: %w", err)
	}
	what := windows.SECURITY_INFORMATION(windows.UNPROTECTED_DACL_SECURITY_INFORMATION)
	if control, _, _ := descriptor.Control(); control&windows.SE_DACL_PROTECTED != 0 {
		what = windows.PROTECTED_DACL_SECURITY_INFORMATION
	}
	if err := windows.SetNamedSecurityInfo(fresh, windows.SE_FILE_OBJECT, what|windows.DACL_SECURITY_INFORMATION, nil, nil, list, nil); err != nil {
		return fmt.Errorf("set access list: %w", err)
	}
	return nil
}
