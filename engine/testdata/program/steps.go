package main

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"syscall"

	"golang.org/x/sys/unix"
)

// change is a step of a build that changes files in many ways, and leaves a process that writes for ever.
func change() error {
	unix.Umask(0o022)
	const setuid = "\x01\x00\x00\x02\x80" + "\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00" // no UTF-8
	left := exec.Command("/program", "chatter")
	left.Stdout = os.Stdout
	return errors.Join(
		os.WriteFile("/z", []byte("text"), 0o644), os.Link("/z", "/a"), os.Chown("/z", 5, 6), unix.Chmod("/z", 0o4755),
		os.WriteFile("/capable", nil, 0o755), unix.Setxattr("/capable", "security.capability", []byte(setuid), 0),
		os.Remove("/gone"), os.RemoveAll("/data"), os.Mkdir("/data", 0o750), unix.Mknod("/socket", unix.S_IFSOCK, 0),
		left.Start(),
	)
}

// mounted is a step that prints what it finds in its mounts, and writes to each.
func mounted() error {
	for _, name := range []string{"/src/a", "/context/Dockerfile", "/run/secrets/key", "/src/cache/count", "/memory/new"} {
		data, _ := os.ReadFile(name)
		var st syscall.Stat_t
		_ = syscall.Stat(name, &st)
		err := os.WriteFile(name, append(data, 'x'), 0o644)
		fmt.Printf("%s: %d bytes, %o, of %d, written: %t\n", name, min(len(data), 9), st.Mode&0o7777, st.Uid, err == nil)
	}
	var open unix.Rlimit
	err := unix.Getrlimit(unix.RLIMIT_NOFILE, &open)
	fmt.Printf("user %d, %d bytes in KEY, %d files\n", os.Getuid(), len(os.Getenv("KEY")), open.Max)
	return err
}

// points is a step in an image without /tmp and /run/secrets. It makes the first, and must not find the second.
func points() error {
	if _, err := os.Lstat("/run/secrets"); err == nil {
		return errors.New("/run/secrets exists")
	}
	unix.Umask(0o022)
	return os.Mkdir("/tmp", 0o755)
}
