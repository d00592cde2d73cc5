package durable

import (
	"fmt"
	"os"

	"golang.org/x/sys/windows"
)

// MakePrivate keeps other accounts from opening a new file with mode 0600. Windows ignores the mode, so the file gets
// an access list with only this account, in place of its directory's.
func MakePrivate(f *os.File) error {
	user, err := windows.GetCurrentProcessToken().GetTokenUser()
	if err != nil {
		return err
	}
	only, err := windows.SecurityDescriptorFromString("D:P(A;;FA;;;" + user.User.Sid.String() + ")")
	if err != nil {
		return err
	}
	list, _, err := only.DACL()
	if err == nil {
		err = windows.SetNamedSecurityInfo(f.Name(), windows.SE_FILE_OBJECT,
			windows.DACL_SECURITY_INFORMATION|windows.PROTECTED_DACL_SECURITY_INFORMATION, nil, nil, list, nil)
	}
	if err != nil {
		return fmt.Errorf("keep other accounts out of %s: %w: write it on a local NTFS drive", f.Name(), err)
	}
	return nil
}
