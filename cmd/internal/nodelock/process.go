package nodelock

import (
	"context"
	"errors"
	"fmt"
	"os"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/meshswarm/meshswarm/internal/ctxtime"
)

// Process identifies a process uniquely: the kernel reuses PIDs, but not together with the same start time.
type Process struct {
	PID int `json:"PID"`
	// Start is when the kernel started it, in clock ticks since boot (proc_pid_stat(5), field 22).
	Start uint64 `json:"Start"`
}

var errGone = errors.New("no such process")

// FindProcess identifies the process that has this PID now.
func FindProcess(pid int) (Process, error) {
	text, err := os.ReadFile(fmt.Sprintf("/proc/%d/stat", pid))
	if err != nil {
		return Process{}, errGone
	}
	state, start, err := parseStat(string(text))
	if err != nil {
		return Process{}, err
	}
	if state == "Z" || state == "X" {
		return Process{}, errGone
	}
	return Process{pid, start}, nil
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
func (p Process) Alive() bool {
	now, err := FindProcess(p.PID)
	return err == nil && now == p
}

// Signal signals this process and no other one: the kernel's handle stays valid between the check and the signal.
func (p Process) Signal(s syscall.Signal) error {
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
func (p Process) Wait(ctx context.Context) error {
	for p.Alive() {
		if ctxtime.Sleep(ctx, 50*time.Millisecond) != nil {
			return fmt.Errorf("wait for process %d to end: %w", p.PID, context.Cause(ctx))
		}
	}
	return nil
}
