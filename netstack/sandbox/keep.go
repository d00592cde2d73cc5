package sandbox

import (
	"context"
	"encoding/json"
	"fmt"
	"os"
	"os/signal"
	"runtime/debug"
	"strconv"
	"time"

	"golang.org/x/sys/unix"
)

const (
	keepArg      = "keep"
	maxStateSize = 1 << 18
	trimAfter    = time.Second // without a client
)

// exec drops all privileges and executes the second stage. The caller must have locked its thread. It returns only
// after an error.
func (k serverState) exec() error {
	data, err := json.Marshal(k)
	if err != nil {
		return fmt.Errorf("encode state: %w", err)
	}
	mem, err := unix.MemfdCreate("sandbox", 0)
	if err != nil {
		return fmt.Errorf("create memory file: %w", err)
	}
	if _, err := unix.Pwrite(mem, data, 0); err != nil {
		return fmt.Errorf("write memory file: %w", err)
	}
	for _, fd := range k.descriptors() {
		if _, err := unix.FcntlInt(uintptr(*fd), unix.F_SETFD, 0); err != nil {
			return fmt.Errorf("keep descriptor %d: %w", *fd, err)
		}
	}
	// With huge pages, a heap of some hundred KiB would use megabytes.
	_ = unix.Prctl(unix.PR_SET_THP_DISABLE, 1, 0, 0, 0)
	privileged := k.Ends == nil // socket pairs are made without capabilities
	if err := dropPrivileges(privileged); err != nil {
		return err
	}
	argv := []string{"meshswarm", "sandbox", keepArg, strconv.Itoa(mem)}
	env := append(os.Environ(), "GOMAXPROCS=1", "GOGC=off") // while its packages are initialized
	if err := unix.Exec("/proc/self/exe", argv, env); err != nil {
		return fmt.Errorf("execute second stage: %w", err)
	}
	return nil
}

// keep is the second stage: it holds the descriptors and serves one client at a time, until SIGTERM.
func keep(mem int) error {
	k, err := readState(mem)
	if err != nil {
		return fmt.Errorf("sandbox: %w", err)
	}
	if err := checkPrivileges(); err != nil {
		return fmt.Errorf("sandbox: %w", err)
	}
	for _, fd := range k.descriptors() {
		unix.CloseOnExec(*fd)
	}
	stop := make(chan os.Signal, 1)
	signal.Notify(stop, unix.SIGTERM, unix.SIGINT)
	go func() { // also in the middle of a request
		<-stop
		restoreResolvConf(k.ResolvConf)
		os.Exit(0)
	}()
	time.AfterFunc(time.Second/2, func() { debug.SetGCPercent(10) }) // after the task's start
	trim := time.AfterFunc(trimAfter, TrimMemory)
	return k.serve(context.Background(), func() { trim.Reset(trimAfter) })
}

func readState(mem int) (serverState, error) {
	var k serverState
	buf := make([]byte, maxStateSize)
	n, err := unix.Pread(mem, buf, 0)
	unix.Close(mem)
	if err != nil {
		return k, fmt.Errorf("read state: %w", err)
	}
	if err := json.Unmarshal(buf[:n], &k); err != nil {
		return k, fmt.Errorf("read state: %w", err)
	}
	return k, nil
}
