// Package process finds, signals and awaits processes that are not children of this one.
package process

import (
	"context"
	"errors"
	"fmt"
	"os"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/meshswarm/meshswarm/internal/lib/ctxtime"
)

// ID identifies a process uniquely: the kernel reuses PIDs, but not together with the same start time.
type ID struct {
	PID int `json:"PID"`
	// Start is when the kernel started it, in clock ticks since boot (proc_pid_stat(5), field 22).
	Start uint64 `json:"Start"`
}

var errGone = errors.New("no such process")

// Find identifies the process that has this PID now.
func Find(pid int) (ID, error) {
	text, err := os.ReadFile(fmt.Sprintf("/proc/%d/stat", pid))
	if err != nil {
		return ID{}, errGone
	}
	state, start, err := parseStat(string(text))
	if err != nil {
		return ID{}, err
	}
	if state == "Z" || state == "X" {
		return ID{}, errGone
	}
	return ID{pid, start}, nil
}

// parseStat parses the state and the start time in /proc/PID/stat. The second field is the program's name in
// parentheses, and may itself contain parentheses.
func parseStat(text string) (state string, start uint64, err error) {
	const startField = 22 - 3 // counted from the state, which is field 3
	fields := strings.Fields(text[strings.LastIndex(text, ")")+1:])
	if len(fields) <= startField {
		return "", 0, fmt.Errorf("read process status %q: too short", text)
	}
	start, err = strconv.ParseUint(fields[startField], 10, 64)
	if err != nil {
		return "", 0, fmt.Errorf("read process status: %w", err)
	}
	return fields[0], start, nil
}

// Alive reports whether the process still runs.
func (p ID) Alive() bool {
	now, err := Find(p.PID)
	return err == nil && now == p
}

// Signal signals this process and no other one: the kernel's handle stays valid between the check and the signal.
func (p ID) Signal(s syscall.Signal) error {
	handle, err := os.FindProcess(p.PID)
	if err != nil {
		return errGone
	}
	defer handle.Release()
	if !p.Alive() {
		return errGone
	}
	return handle.Signal(s)
}

// Wait returns when the process has ended.
func (p ID) Wait(ctx context.Context) error {
	for p.Alive() {
		if ctxtime.Sleep(ctx, 50*time.Millisecond) != nil {
			return fmt.Errorf("wait for process %d to end: %w", p.PID, context.Cause(ctx))
		}
	}
	return nil
}
