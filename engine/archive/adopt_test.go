package archive

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/meshswarm/meshswarm/engine/owners"
	"github.com/meshswarm/meshswarm/internal/testing/skiptest"
)

func TestAdopt(t *testing.T) {
	if os.Getuid() != 0 {
		skiptest.Lacks(t, "needs root, to give files away")
	}
	root := t.TempDir()
	record := func(name string, kind, id, mode uint32) error {
		r := owners.Record{UID: id, GID: id, Mode: mode}
		return errors.Join(unix.Chmod(root+name, 0o700), owners.Write(root+name, kind|0o700, r, nil))
	}
	err := errors.Join(os.Mkdir(root+"/d", 0o700), os.Symlink("x", root+"/d/link"), os.Symlink("x", root+"/link"))
	for _, name := range []string{"/old", "/setuid", "/root's", "/open", "/d/begun"} {
		err = errors.Join(err, os.WriteFile(root+name, nil, 0o600))
	}
	err = errors.Join(err, os.Chmod(root, 0o755), record("/d", unix.S_IFDIR, 9, 0o011),
		record("/setuid", unix.S_IFREG, 8, 0o4111), record("/root's", unix.S_IFREG, 0, 0),
		record("/open", unix.S_IFREG, 0, 0o4777),
		record("/d/begun", unix.S_IFREG, 5, 0o200), os.Chown(root+"/d/begun", 5, 5))
	args, _ := Request{Do: Adopt, Root: root, Owner: &Owner{7, 7}}.Args()
	if out, failed := exec.Command("/proc/self/exe", args...).CombinedOutput(); err != nil || failed != nil {
		t.Fatal(err, failed, string(out))
	}
	for name, want := range map[string]string{
		"/": "7:7 755", "/old": "7:7 600", "/link": "7:7 777", "/d": "9:9 11", "/d/link": "9:9 777",
		"/d/begun": "5:5 200", "/setuid": "8:8 4111", "/root's": "0:0 0", "/open": "0:0 777",
	} {
		var st unix.Stat_t
		err := unix.Lstat(root+name, &st)
		_, absent := unix.Lgetxattr(root+name, owners.Attribute, nil)
		if got := fmt.Sprintf("%d:%d %o", st.Uid, st.Gid, st.Mode&0o7777); got != want || err != nil || absent == nil {
			t.Errorf("%s: %s (%v), want %s; its record is left: %t", name, got, err, want, absent == nil)
		}
	}
}
