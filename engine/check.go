package engine

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"github.com/meshswarm/meshswarm/engine/gvisor"
	"github.com/meshswarm/meshswarm/engine/native"
	"github.com/meshswarm/meshswarm/engine/userns"
	"github.com/meshswarm/meshswarm/internal/jsonfile"
)

// Obstacles that no other runtime would avoid.
var (
	// ErrNoExec is wrapped by the error of CheckDir.
	ErrNoExec = errors.New("programs cannot be executed in the data directory")
	// ErrNoProcess is wrapped by the error of Engine.Obstacle while the machine has no room for another process.
	ErrNoProcess = errors.New("no process can be started at the moment")
	// ErrRealUsers is wrapped by the error of Check for an engine that has had a range of user IDs and lacks it now.
	ErrRealUsers = errors.New("this node's files belong to a range of user IDs, so it keeps real users")
)

// Obstacle returns why this machine does not let the engine start containers, or nil. After a nil result, it checks
// again only once a container has failed to start.
func (rt *runtimes) Obstacle() error {
	if rt.allowed.Load() {
		return nil
	}
	ids, noUsers := usersOf(string(rt.dir), rt.configured)
	gainedRange := noUsers == nil && rt.ids.Single() && !ids.Single()
	if gainedRange && hasRealOwners(rt.dir.path(volumesDir)) {
		noUsers = fmt.Errorf("%w, and the account had none at the node's start: start the node again", ErrRealUsers)
	}
	err := rt.checkProgram()
	if err == nil {
		err = check(rt.configured, rt.ids, noUsers)
	}
	rt.allowed.Store(err == nil)
	return err
}

// RunsFromDir reports whether a value of Config.Runtime is a part of this program, which the engine executes from its
// directory. crun and runc are not.
func RunsFromDir(runtime string) bool {
	return runtime == "" || runtime == NativeRuntime || IsPlain(runtime)
}

// checkProgram executes the copy of this program that containers are started with.
func (rt *runtimes) checkProgram() error {
	if !RunsFromDir(rt.configured) {
		return nil
	}
	said, err := userns.Idle(rt.program).CombinedOutput()
	// A child that was forked while the copy was written has it open until its own exec.
	for tries := 0; errors.Is(err, unix.ETXTBSY) && tries < 100; tries++ {
		time.Sleep(10 * time.Millisecond)
		said, err = userns.Idle(rt.program).CombinedOutput()
	}
	return rt.programError(err, string(said))
}

// programError adds the cause and the remedy to the error of checkProgram's process. said is that process's output.
func (rt *runtimes) programError(err error, said string) error {
	// Go's runtime reports this only on the child's standard error.
	outOfThreads := strings.Contains(said, "failed to create new OS thread")
	switch {
	case err == nil:
		return nil
	case errors.Is(err, unix.EAGAIN), outOfThreads:
		return fmt.Errorf("%w (%v): end some processes, or raise their limit (ulimit -u, or TasksMax of systemd)",
			ErrNoProcess, err)
	case errors.Is(err, unix.ENOMEM):
		return fmt.Errorf("%w (%v): free some memory", ErrNoProcess, err)
	case errors.Is(err, unix.EMFILE), errors.Is(err, unix.ENFILE):
		return fmt.Errorf("%w (%v): raise the limit on open files (ulimit -n, or fs.file-max)", ErrNoProcess, err)
	case errors.Is(err, os.ErrPermission):
		return cmp.Or(CheckDir(string(rt.dir)), fmt.Errorf("%w (%v): choose a --data-dir where the machine's "+
			"rules, such as SELinux or fapolicyd, allow that", ErrNoExec, err))
	}
	return fmt.Errorf("%w (%v): if %s is damaged, remove it and start the node again", ErrNoExec, err,
		filepath.Dir(rt.program))
}

// CheckDir returns an error if a directory, which need not exist yet, is on a file system that executes no programs.
func CheckDir(dir string) error {
	dir, _ = filepath.Abs(dir)
	var here unix.Statfs_t
	for unix.Statfs(dir, &here) != nil && dir != filepath.Dir(dir) {
		dir = filepath.Dir(dir)
	}
	if here.Flags&unix.ST_NOEXEC == 0 {
		return nil
	}
	if target, err := filepath.EvalSymlinks(dir); err == nil {
		dir = target
	}
	onSameMount := func(path string) bool {
		var other unix.Statfs_t
		return unix.Statfs(path, &other) == nil && other.Fsid == here.Fsid && other.Flags == here.Flags
	}
	for dir != "/" && onSameMount(filepath.Dir(dir)) { // up to the mount point
		dir = filepath.Dir(dir)
	}
	return fmt.Errorf("%w, because %s is mounted with noexec: choose a --data-dir on another file system", ErrNoExec,
		dir)
}

// usersOf returns the user and group IDs that containers get in the engine of a directory ("" for a new engine). The
// error says why the IDs that the engine needs are not available now.
//
// An engine that has used a range of IDs keeps it: with a single user it could read neither its volumes nor its images.
// It returns to a single user only if the range was taken from the account, and no volume needs it.
func usersOf(dir, runtime string) (userns.IDs, error) {
	if os.Getuid() == 0 {
		return userns.Own(), nil
	}
	var f format
	if dir != "" {
		_ = jsonfile.Read(filepath.Join(dir, formatFile), &f) // readFormat repairs it
	}
	owned := func() bool { return dir != "" && hasRealOwners(filepath.Join(dir, volumesDir)) }
	if IsPlain(runtime) && owned() {
		return userns.Own(), fmt.Errorf("%w, which %s cannot have: allow user namespaces, or move the node's volumes "+
			"to another node or remove them", ErrRealUsers, runtime)
	}
	if IsPlain(runtime) {
		return userns.Own(), nil
	}
	if runtime == "" && !f.Range && !owned() {
		return userns.Own(), nil
	}
	ids, err := userns.Range()
	if err == nil {
		return ids, nil
	}
	keepsRange := f.Range && !errors.Is(err, userns.ErrNoRange)
	if keepsRange || owned() {
		return ids, fmt.Errorf("%w, but %w", ErrRealUsers, err)
	}
	return userns.Own(), nil
}

// Check returns why this process could not start containers with a value of Config.Runtime. dir is the engine's
// directory, or "" for a new engine. Check changes nothing, and does not include CheckDir.
func Check(dir, runtime string) error {
	ids, err := usersOf(dir, runtime)
	return check(runtime, ids, err)
}

// check tries what a runtime needs of the machine. noUsers is the error of usersOf.
func check(runtime string, ids userns.IDs, noUsers error) error {
	if IsPlain(runtime) {
		return cmp.Or(noUsers, CheckPlain(runtime))
	}
	if err := cmp.Or(userns.Check(), noUsers); err != nil {
		return err
	}
	tries := map[string]string{"": native.TrySandbox, NativeRuntime: native.TryLauncher}
	cmd := native.CheckCommand(cmp.Or(tries[runtime], native.TryProc))
	var text strings.Builder
	cmd.Stderr = &text
	err := ids.Start(cmd)
	if err == nil {
		err = cmd.Wait()
	}
	if err != nil {
		return errors.New(cmp.Or(strings.TrimSpace(text.String()), "make namespaces: "+err.Error()))
	}
	if runtime != "" && !ids.Single() {
		return nil
	}
	const inNamespace = true
	noPtrace := gvisor.CheckPtrace(inNamespace) // gvisor.Check remembers the answer
	if runtime == "" {
		return gvisor.Check()
	} else if noPtrace != nil {
		return fmt.Errorf("users cannot be emulated, because %w: %s", noPtrace, realUsers)
	}
	return nil
}

// explain prefixes the error of a container's start with the machine's Obstacle, if there is one.
func (rt *runtimes) explain(failure error) error {
	if failure == nil {
		return nil
	}
	rt.allowed.Store(false)
	if err := rt.Obstacle(); err != nil {
		return fmt.Errorf("%v (`meshswarm doctor` says what to do): %w", err, failure)
	}
	return failure
}
