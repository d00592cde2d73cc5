// Command probe does the steps that its arguments name, such as "read:/etc/hostname", and prints what it has seen: a
// line for each step that has a result, or that fails. It is static, so that its image needs nothing else.
package main

import (
	"errors"
	"fmt"
	"os"
	"strconv"
	"strings"
	"syscall"
	"time"
)

// A step gets the words after its name.
type step func(args ...string) (string, error)

var steps = map[string]step{
	"say": say, "await": await, "wait": wait, "lines": lines,
	// files.go
	"read": read, "write": write, "mkdir": mkdir, "owner": owner, "chown": chown, "cwd": cwd, "size": size,
	"fill": fill, "map": mapFile, "peek": peek, "poke": poke, "watch": watch, "tty": tty, "stdout": stdout,
	"access": access, "talk": talk,
	// locks.go
	"flock": flock, "fcntl": fcntl, "ofd": ofd, "holder": holder, "close": closeLocked, "child": child,
	"append": appendLines, "count": count,
	// process.go
	"pid": pid, "exec": execute, "orphans": orphans, "signals": signals, "hang": hang, "ended": ended,
	"limit": limit, "memory": memory, "allocate": allocate, "loopback": loopback, "digest": digest, "need": need,
	"spawn": spawn, "greedy": greedy,
	// network.go
	"listen": listen, "accept": accept, "receive": receive, "icmp": icmp,
	// users.go
	"ids": ids, "become": become, "effective": effective, "capabilities": capabilities, "steady": steady,
}

func main() {
	for _, arg := range os.Args[1:] {
		words := strings.Split(arg, ":")
		do := steps[words[0]]
		if do == nil {
			fmt.Println("no such step:", arg)
			os.Exit(2)
		}
		result, err := do(words[1:]...)
		if errno := syscall.Errno(0); errors.As(err, &errno) {
			err = errno
		}
		if err != nil {
			result = fmt.Sprintf("%s: %v", words[0], err)
		}
		if result != "" {
			fmt.Println(result)
		}
	}
}

// number returns the value of an argument.
func number(arg string) int {
	n, err := strconv.Atoi(arg)
	if err != nil {
		panic(err)
	}
	return n
}

// eventually reports whether something becomes true, in a time that is enough for a busy machine.
func eventually(is func() bool) bool {
	for deadline := time.Now().Add(time.Minute); !is(); time.Sleep(20 * time.Millisecond) {
		if time.Now().After(deadline) {
			return false
		}
	}
	return true
}

func exists(path string) bool {
	_, err := os.Stat(path)
	return err == nil
}

// say:TEXT prints the text.
func say(args ...string) (string, error) { return args[0], nil }

// await:PATH waits until the file exists.
func await(args ...string) (string, error) {
	for !exists(args[0]) {
		time.Sleep(20 * time.Millisecond)
	}
	return "", nil
}

// wait:SECONDS does nothing for that time.
func wait(args ...string) (string, error) {
	time.Sleep(time.Duration(number(args[0])) * time.Second)
	return "", nil
}

// lines:N:DIR prints numbered lines of 500 bytes. After each it waits for the file with that number.
func lines(args ...string) (string, error) {
	for i := range number(args[0]) {
		fmt.Printf("%-500d\n", i)
		if _, err := await(fmt.Sprint(args[1], "/", i)); err != nil {
			return "", err
		}
	}
	return "", nil
}
