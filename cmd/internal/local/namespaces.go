package local

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"regexp"
	"strings"

	"github.com/meshswarm/meshswarm/engine/userns"
)

// usernsSettings is the file that switches user namespaces on. Such files apply in the order of their names, and
// hardening tools also write some that begin with letters.
const usernsSettings = "/etc/sysctl.d/zz-meshswarm-userns.conf"

// Closure describes what keeps an account from using user namespaces.
type Closure struct {
	// Cause names the setting. Command is what root runs once to change it permanently; empty if there is none.
	Cause, Command string
}

// FindClosure returns why this process cannot use user namespaces, or nil if it can.
func FindClosure() *Closure {
	return explainClosure(userns.Check(), os.DirFS("/"), ownPath())
}

// explainClosure explains the error of userns.Check. root is the machine's "/", and program needs the namespaces.
func explainClosure(err error, root fs.FS, program string) *Closure {
	if err == nil {
		return nil
	}
	read := func(name string) string {
		text, _ := fs.ReadFile(root, name)
		return strings.TrimSpace(string(text))
	}
	// A filter answers before the kernel looks at its settings, which in a container are the host's.
	if errors.Is(err, userns.ErrRefused) && strings.Contains(read("proc/self/status"), "Seccomp:\t2") {
		return &Closure{Cause: "refused by a seccomp filter, such as a container's default profile or a unit's " +
			"RestrictNamespaces, which only its owner can change"}
	}
	var off, on []string
	for _, s := range [][2]string{
		{"user.max_user_namespaces", "15000"}, {"user.max_net_namespaces", "15000"},
		{"kernel.unprivileged_userns_clone", "1"},
	} {
		if read("proc/sys/"+strings.Replace(s[0], ".", "/", 1)) == "0" {
			off = append(off, s[0])
			on = append(on, s[0]+"="+s[1])
		}
	}
	if len(off) > 0 {
		cause := "switched off by " + strings.Join(off, " and ") + ", a part of this machine's hardening that the " +
			"command undoes for all accounts"
		if files := settingFiles(root, off); len(files) > 0 {
			cause += "; also remove the setting from " + strings.Join(files, " and ") + ", which may override it"
		}
		return &Closure{cause, fmt.Sprintf(`printf '%%s\n' %s | sudo tee -a %s && sudo sysctl -p %[2]s`,
			strings.Join(on, " "), usernsSettings)}
	}
	restricted := read("proc/sys/kernel/apparmor_restrict_unprivileged_userns") == "1"
	deniedByAppArmor := errors.Is(err, userns.ErrNoRights) && read("sys/module/apparmor/parameters/enabled") == "Y"
	if restricted || deniedByAppArmor {
		return &Closure{
			"AppArmor denies accounts all privileges in them, unless " + program + " has a profile",
			installProfiles(program),
		}
	}
	return &Closure{Cause: err.Error()}
}

// settingFiles returns the administrator's files that set one of some sysctls to 0.
func settingFiles(root fs.FS, names []string) (found []string) {
	sets := regexp.MustCompile(`(?m)^\s*-?(` + strings.Join(names, "|") + `)\s*=\s*0\s*$`) // a dot may be a slash
	files, _ := fs.Glob(root, "etc/sysctl.d/*.conf")
	for _, file := range append(files, "etc/sysctl.conf") {
		if text, _ := fs.ReadFile(root, file); sets.Match(text) {
			found = append(found, "/"+file)
		}
	}
	return found
}
