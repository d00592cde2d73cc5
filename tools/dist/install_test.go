package main

import (
	"crypto/sha256"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
)

// TestInstallOnMac runs install.sh with a PATH like that of macOS: another uname, and shasum in place of sha256sum.
// Its sed fails on GNU's "\|". The release's binaries are scripts that print their names.
func TestInstallOnMac(t *testing.T) {
	release, bin := t.TempDir(), t.TempDir()
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	found := func(name string) string {
		t.Helper()
		path, err := exec.LookPath(name)
		must(err)
		return path
	}
	script := func(dir, name, text string) []byte {
		data := []byte("#!/bin/sh\n" + text + "\n")
		must(os.WriteFile(filepath.Join(dir, name), data, 0o755))
		return data
	}
	for name := range strings.FieldsSeq("cat chmod dirname find grep id mkdir mktemp mv rm sort ssh-keygen sync") {
		must(os.Symlink(found(name), filepath.Join(bin, name)))
	}
	script(bin, "uname", `if [ "$1" = -s ]; then echo "${MACHINE% *}"; else echo "$MACHINE"; fi`)
	script(bin, "shasum", `[ "$1 $2" = "-a 256" ] && exec `+found("sha256sum")+` "$3"`)
	script(bin, "sed", `case $* in *'\|'*) exit 1 ;; esac; exec `+found("sed")+` "$@"`)
	sums := fmt.Sprintf("%064d  meshswarm-linux-arm64\n", 0)
	script(release, "meshswarm-linux-arm64", "")
	for _, name := range []string{"meshswarm-darwin-arm64", "meshswarm-darwin-amd64"} {
		sums += fmt.Sprintf("%x  %s\n", sha256.Sum256(script(release, name, "echo "+name)), name)
	}
	must(os.WriteFile(release+"/SHA256SUMS", []byte(sums), 0o644))
	key := filepath.Join(t.TempDir(), "key")
	must(exec.Command("ssh-keygen", "-q", "-t", "ed25519", "-N", "", "-f", key).Run())
	must(exec.Command("ssh-keygen", "-q", "-Y", "sign", "-n", "meshswarm", "-f", key, release+"/SHA256SUMS").Run())

	for _, c := range []struct {
		machine, says string
		installs      bool
	}{
		{"Darwin arm64", "Installed meshswarm meshswarm-darwin-arm64", true},
		{"Darwin x86_64", "Installed meshswarm meshswarm-darwin-amd64", true},
		{"Linux aarch64", "wrong checksum", false},
		{"MINGW64_NT-10.0 x86_64", "copy meshswarm-windows-amd64.exe", false},
		{"FreeBSD amd64", "there is no meshswarm for FreeBSD", false},
	} {
		prefix := filepath.Join(t.TempDir(), "with space")
		cmd := exec.Command("sh", "install.sh", "--prefix", prefix, "--key", key+".pub", release)
		cmd.Env = []string{"PATH=" + bin, "HOME=" + prefix, "MACHINE=" + c.machine}
		out, err := cmd.CombinedOutput()
		_, missing := os.Stat(prefix + "/bin/meshswarm")
		if (err == nil) != c.installs || (missing == nil) != c.installs || !strings.Contains(string(out), c.says) ||
			strings.Contains(string(out), "meshswarm node add") != c.installs {
			t.Errorf("%s: %v, %v:\n%s", c.machine, err, missing, out)
		}
	}
}
