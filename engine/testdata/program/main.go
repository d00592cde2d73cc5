// Command program is the engine of the tests, with its shims and gVisor, and what their containers run.
package main

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"os"
	"os/exec"
	"os/signal"
	"runtime"
	"strconv"
	"sync"
	"syscall"

	"golang.org/x/sys/unix"

	"github.com/meshswarm/meshswarm/engine"
	"github.com/meshswarm/meshswarm/engine/archive"
	"github.com/meshswarm/meshswarm/engine/gvisor"
	"github.com/meshswarm/meshswarm/engine/shim"
	"github.com/meshswarm/meshswarm/secrets/secretenv"
)

// filled is memory in use.
var filled [][]byte

func main() {
	shim.Main()
	gvisor.Main()
	archive.Main()
	secretenv.Main()
	if err := run(os.Args[1:]); err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
}

func run(args []string) error {
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGTERM)
	defer stop()
	switch args[0] {
	case "engine": // DIR [RUNTIME]
		cfg := engine.Config{Dir: args[1], Version: "test", Logger: slog.Default(), SandboxRepository: "sandbox"}
		if len(args) > 2 {
			cfg.Runtime = args[2]
		}
		if os.Getenv("DENY_WRITE_EXECUTE") != "" {
			if err := unix.Prctl(unix.PR_SET_MDWE, unix.PR_MDWE_REFUSE_EXEC_GAIN, 0, 0, 0); err != nil {
				return err
			}
		}
		e, err := engine.New(cfg)
		if err != nil {
			return err
		}
		return e.Run(ctx)
	case "exit": // CODE
		code, err := strconv.Atoi(args[1])
		fmt.Println("to standard output")
		fmt.Fprintln(os.Stderr, "to standard error")
		if err == nil {
			os.Exit(code)
		}
		return err
	case "write": // FILE TEXT, and serve the text at the socket FILE.sock until SIGTERM
		if err := os.WriteFile(args[1], []byte(args[2]), 0o600); err != nil {
			return err
		}
		ln, err := net.Listen("unix", args[1]+".sock")
		if err != nil {
			return err
		}
		go func() {
			for {
				conn, err := ln.Accept()
				if err != nil {
					return
				}
				fmt.Fprint(conn, args[2])
				conn.Close()
			}
		}()
		fmt.Println("written")
		<-ctx.Done()
		ln.Close() // removes the socket
		fmt.Println("stopped")
		os.Exit(7)
	case "dial": // SOCKET
		conn, err := net.Dial("unix", args[1])
		if err != nil {
			return err
		}
		defer conn.Close()
		_, err = io.Copy(os.Stdout, conn)
		return err
	case "fill": // MEGABYTES of memory, and run until SIGTERM
		n, err := strconv.Atoi(args[1])
		if err != nil {
			return err
		}
		for range n {
			filled = append(filled, bytes.Repeat([]byte{1}, 1<<20))
		}
		fmt.Println("filled")
		<-ctx.Done()
		return nil
	case "start": // as many processes as possible, at most NUMBER
		n, err := strconv.Atoi(args[1])
		spareThreads(8)
		for i := 0; err == nil && i < n; i++ {
			if err = exec.Command("/program", "fill", "0").Start(); err != nil {
				fmt.Println(errors.Is(err, syscall.EAGAIN))
			}
		}
		return err
	case "read": // FILE
		data, err := os.ReadFile(args[1])
		fmt.Printf("%d %s\n", os.Getuid(), data)
		return err
	}
	if known, err := others(args); known {
		return err
	}
	return fmt.Errorf("unknown command %q", args[0])
}

// spareThreads leaves idle threads to Go's runtime, which crashes if it needs another at the limit of processes.
func spareThreads(n int) {
	var locked, done sync.WaitGroup
	locked.Add(n)
	for range n {
		done.Go(func() {
			runtime.LockOSThread()
			defer runtime.UnlockOSThread()
			locked.Done()
			locked.Wait()
		})
	}
	done.Wait()
}
