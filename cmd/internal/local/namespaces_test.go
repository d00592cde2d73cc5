package local

import (
	"errors"
	"regexp"
	"strings"
	"testing"
	"testing/fstest"

	"github.com/meshswarm/meshswarm/engine/userns"
)

// Whatever keeps an account from using user namespaces is named, with a command that lasts if one can help.
func TestExplainClosure(t *testing.T) {
	const (
		ubuntu  = "proc/sys/kernel/apparmor_restrict_unprivileged_userns"
		most    = "proc/sys/user/max_user_namespaces"
		profile = `profile meshswarm "/there/{meshswarm,.meshswarm.*}" flags=(unconfined) { userns, }`
		lasting = " | sudo tee -a /etc/sysctl.d/zz-meshswarm-userns.conf && sudo sysctl -p /etc/sysctl.d/zz-"
	)
	type files = map[string]string
	off := errors.New("off")
	for name, c := range map[string]struct {
		err            error
		files          files
		cause, command string
	}{
		"hardened": {off, files{
			most: "0", "proc/self/status": "Seccomp:\t2",
			"etc/sysctl.d/a.conf":    "# user.max_user_namespaces = 0",
			"etc/sysctl.d/b.conf":    "user.max_user_namespaces=10",
			"etc/sysctl.d/stig.conf": "# why\nuser.max_user_namespaces = 0",
		}, "for all accounts; also remove the setting from /etc/sysctl.d/stig.conf, which",
			"user.max_user_namespaces=15000" + lasting},
		"no networks": {
			off, files{most: "9", "proc/sys/user/max_net_namespaces": "0"}, "by user.max_net_namespaces,",
			"' user.max_net_namespaces=15000" + lasting,
		},
		"Debian": {
			userns.ErrRefused, files{"proc/sys/kernel/unprivileged_userns_clone": "0"}, "hardening",
			"userns_clone=1" + lasting,
		},
		"Ubuntu 24.04": {userns.ErrNoRights, files{ubuntu: "1"}, "AppArmor", profile},
		"another profile": {
			userns.ErrNoRights, files{"sys/module/apparmor/parameters/enabled": "Y"}, "AppArmor", profile,
		},
		"container on Ubuntu": {
			userns.ErrRefused, files{ubuntu: "1", "proc/self/status": "Seccomp:\t2"}, "seccomp", "",
		},
		"unknown": {userns.ErrRefused, files{"proc/self/status": "Seccomp:\t0"}, "may not use", ""},
	} {
		root := fstest.MapFS{}
		for file, text := range c.files {
			root[file] = &fstest.MapFile{Data: []byte(text + "\n")}
		}
		for _, program := range []string{"/there/meshswarm", "/there/.meshswarm.add12"} {
			got := explainClosure(c.err, root, program)
			if !strings.Contains(got.Cause, c.cause) || !strings.Contains(got.Command, c.command) ||
				(c.command == "" && got.Command != "") {
				t.Errorf("%s: %+v", name, got)
			}
		}
		if got := explainClosure(nil, root, ""); got != nil {
			t.Errorf("%s, with namespaces: %+v", name, got)
		}
	}
}

func TestNativeAdvice(t *testing.T) {
	const change = "meshswarm up --data-dir /d --detach --oci-runtime native"
	for name, c := range map[string]struct {
		closure *Closure
		native  error
		want    string
	}{
		"possible now": {nil, nil, "can run here"},
		"a command":    {&Closure{"why", "sudo it"}, userns.ErrRefused, "why.*\n\n    sudo it\n    " + change + "\n"},
		"no command":   {&Closure{Cause: "a filter"}, userns.ErrRefused, "a filter.*\n\n    " + change + "\n"},
		"other reason": {nil, errors.New("no /proc"), "^$"},
	} {
		if got := nativeAdvice("/d", c.native, c.closure); !regexp.MustCompile(c.want).MatchString(got) {
			t.Errorf("%s: %q", name, got)
		}
	}
}
