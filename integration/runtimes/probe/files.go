package main

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"os"
	"strings"

	"golang.org/x/sys/unix"
)

// read:PATH prints a file.
func read(args ...string) (string, error) {
	text, err := os.ReadFile(args[0])
	return strings.TrimSpace(string(text)), err
}

// write:PATH makes a file.
func write(args ...string) (string, error) { return "written", os.WriteFile(args[0], nil, 0o644) }

// talk:PATH sends "ping" to a serial port, after a call that only a terminal knows, and prints the answer.
func talk(args ...string) (string, error) {
	port, err := os.OpenFile(args[0], os.O_RDWR|unix.O_NOCTTY, 0)
	if err != nil {
		return "", err
	}
	defer port.Close()
	if _, err := unix.IoctlGetTermios(int(port.Fd()), unix.TCGETS); err != nil {
		return "", err
	}
	if _, err := port.WriteString("ping\n"); err != nil {
		return "", err
	}
	var answer string
	_, err = fmt.Fscanln(port, &answer)
	return answer, err
}

// mkdir:PATH makes a directory that only its owner may use.
func mkdir(args ...string) (string, error) { return "", os.Mkdir(args[0], 0o700) }

// owner:PATH prints the user, the group and the mode of a file.
func owner(args ...string) (string, error) {
	var s unix.Stat_t
	err := unix.Stat(args[0], &s)
	return fmt.Sprintf("%d:%d %o", s.Uid, s.Gid, s.Mode&0o7777), err
}

// chown:PATH:ID gives a file to the user and group with that ID.
func chown(args ...string) (string, error) {
	return "", os.Chown(args[0], number(args[1]), number(args[1]))
}

// access:PATH asks whether a file may be written.
func access(args ...string) (string, error) { return "", unix.Access(args[0], unix.W_OK) }

func cwd(...string) (string, error) { return unix.Getwd() }

// size:PATH prints the size of a file system.
func size(args ...string) (string, error) {
	var s unix.Statfs_t
	err := unix.Statfs(args[0], &s)
	mib := s.Blocks * uint64(s.Bsize) >> 20
	var info unix.Sysinfo_t
	if unix.Sysinfo(&info) == nil && mib == uint64(info.Totalram)*uint64(info.Unit)>>21 {
		return "half of the memory", err
	}
	return fmt.Sprint(mib, " MiB"), err
}

// fill:PATH:MIB writes a large file. It leaves few pages dirty, because these count against a limit of memory.
func fill(args ...string) (string, error) {
	f, err := os.Create(args[0])
	if err != nil {
		return "", err
	}
	defer f.Close()
	part := bytes.Repeat([]byte{1}, 8<<20)
	for range number(args[1]) / 8 {
		if _, err := f.Write(part); err != nil {
			return "", err
		}
		if err := f.Sync(); err != nil {
			return "", err
		}
	}
	return "filled", nil
}

// keepOpen opens or makes a file, until the process ends.
func keepOpen(path string) (int, error) { return unix.Open(path, unix.O_RDWR|unix.O_CREAT, 0o666) }

// mapped is the memory of mapFile.
var mapped []byte

// map:PATH maps a page of a file, shared with others.
func mapFile(args ...string) (string, error) {
	fd, err := keepOpen(args[0])
	if err == nil {
		err = unix.Ftruncate(fd, 4096)
	}
	if err == nil {
		mapped, err = unix.Mmap(fd, 0, 4096, unix.PROT_READ|unix.PROT_WRITE, unix.MAP_SHARED)
	}
	return "", err
}

// peek prints the first byte of the mapping.
func peek(...string) (string, error) { return fmt.Sprint(mapped[0]), nil }

// poke:N sets it.
func poke(args ...string) (string, error) {
	mapped[0] = byte(number(args[0]))
	return "", nil
}

// watch:DIR prints "watching", and waits until somebody else has made the file "theirs". Then it makes the file
// "mine", and prints the names that inotify has reported up to that one.
func watch(args ...string) (string, error) {
	fd, err := unix.InotifyInit1(0)
	if err != nil {
		return "", err
	}
	if _, err := unix.InotifyAddWatch(fd, args[0], unix.IN_CREATE); err != nil {
		return "", err
	}
	fmt.Println("watching")
	if _, err := await(args[0] + "/theirs"); err != nil {
		return "", err
	}
	if _, err := write(args[0] + "/mine"); err != nil {
		return "", err
	}
	queue := os.NewFile(uintptr(fd), "inotify")
	var names []string
	for buf := make([]byte, 4096); len(names) == 0 || names[len(names)-1] != "mine"; {
		n, err := queue.Read(buf)
		if err != nil {
			return "", err
		}
		for events := buf[:n]; len(events) > 0; {
			end := unix.SizeofInotifyEvent + binary.NativeEndian.Uint32(events[unix.SizeofInotifyEvent-4:])
			names = append(names, unix.ByteSliceToString(events[unix.SizeofInotifyEvent:end]))
			events = events[end:]
		}
	}
	return strings.Join(names, " "), nil
}

// tty prints the name of the terminal at standard input, which it finds as ttyname(3) does.
func tty(...string) (string, error) {
	if _, err := unix.IoctlGetTermios(0, unix.TCGETS); err != nil {
		return "", err
	}
	name, err := os.Readlink("/proc/self/fd/0")
	if err != nil {
		return "", err
	}
	open, err1 := os.Stdin.Stat()
	named, err2 := os.Stat(name)
	if errors.Join(err1, err2) != nil || !os.SameFile(open, named) {
		return "a terminal without a name", nil
	}
	return name, nil
}

// stdout opens the standard streams by their names, as servers do that are configured to log there.
func stdout(...string) (string, error) {
	if err := os.WriteFile("/dev/stderr", nil, 0); err != nil {
		return "", err
	}
	return "", os.WriteFile("/dev/stdout", []byte("logged\n"), 0)
}
