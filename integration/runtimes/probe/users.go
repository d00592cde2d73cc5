package main

import (
	"fmt"
	"os"
	"os/exec"
	"strings"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

// ids prints the real, effective and saved IDs of the user and of the group.
func ids(...string) (string, error) {
	ruid, euid, suid := unix.Getresuid()
	rgid, egid, sgid := unix.Getresgid()
	return fmt.Sprintf("user %d %d %d, group %d %d %d", ruid, euid, suid, rgid, egid, sgid), nil
}

// become:ID changes all threads to the user and group with that ID, for good.
func become(args ...string) (string, error) {
	id := number(args[0])
	if err := syscall.Setgroups([]int{id}); err != nil {
		return "", err
	}
	if err := syscall.Setgid(id); err != nil {
		return "", err
	}
	return "", syscall.Setuid(id)
}

// effective:ID changes only the effective user.
func effective(args ...string) (string, error) { return "", syscall.Seteuid(number(args[0])) }

// capabilities prints the effective capabilities.
func capabilities(...string) (string, error) {
	var sets [2]unix.CapUserData
	err := unix.Capget(&unix.CapUserHeader{Version: unix.LINUX_CAPABILITY_VERSION_3}, &sets[0])
	return fmt.Sprintf("%#x", uint64(sets[1].Effective)<<32|uint64(sets[0].Effective)), err
}

// steady:DIR asks for its IDs, and lets new processes ask for theirs, until the file "end" exists. It prints each
// answer that differs from the last one, and removes the file "ask" after a whole round.
func steady(args ...string) (string, error) {
	for last := ""; !exists(args[0] + "/end"); time.Sleep(20 * time.Millisecond) {
		asked := exists(args[0] + "/ask")
		own, _ := ids()
		out, err := exec.Command(os.Args[0], "ids").Output()
		if err != nil {
			return "", err
		}
		for _, now := range []string{own, strings.TrimSpace(string(out))} {
			if now != last {
				fmt.Println(now)
			}
			last = now
		}
		if asked {
			if err := os.Remove(args[0] + "/ask"); err != nil {
				return "", err
			}
		}
	}
	return "", nil
}
