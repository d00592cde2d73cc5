package sandbox

import (
	"fmt"
	"os"
	"path/filepath"
	"runtime"
	"strconv"
)

// Main is the hidden command "meshswarm sandbox [DIR]", the process of the sandbox container. DIR is the shared
// directory; default: MountPoint. It returns only after an error. SIGTERM ends the process with exit code 0.
//
// The first stage needs CAP_NET_ADMIN, CAP_NET_RAW, CAP_NET_BIND_SERVICE, CAP_SETPCAP and CAP_SYS_ADMIN in its
// namespaces. The second has no capabilities.
func Main(args []string) error {
	if len(args) == 2 && args[0] == keepArg {
		fd, err := strconv.Atoi(args[1])
		if err != nil {
			return fmt.Errorf("sandbox: %q is not a descriptor", args[1])
		}
		return keep(fd)
	}
	pairs := len(args) > 0 && args[0] == PairsArg
	if pairs {
		args = args[1:]
	}
	if len(args) > 1 {
		return fmt.Errorf("sandbox: takes at most one argument, the shared directory")
	}
	dir := MountPoint
	if len(args) == 1 {
		dir = args[0]
	}
	state, err := build(dir, pairs)
	if err == nil {
		// Capabilities belong to threads. The thread that drops them executes the second stage, and all other threads
		// end then.
		runtime.LockOSThread()
		err = state.exec()
	}
	return noteFailure(dir, err)
}

// noteFailure tells the node why the setup has failed, and returns that as an error.
func noteFailure(dir string, err error) error {
	if werr := os.WriteFile(filepath.Join(dir, ErrorFile), []byte(err.Error()), 0o644); werr != nil {
		fmt.Fprintln(os.Stderr, "sandbox:", werr)
	}
	return fmt.Errorf("sandbox: %w", err)
}

// build sets everything up.
func build(dir string, pairs bool) (state serverState, err error) {
	for _, name := range []string{ErrorFile, SocketFile, newSocketFile} {
		if err := os.Remove(filepath.Join(dir, name)); err != nil && !os.IsNotExist(err) {
			return state, err
		}
	}
	spec, err := ReadSpec(dir)
	if err != nil {
		return state, err
	}
	if pairs {
		err = state.makePairs(spec)
	} else {
		err = state.makeDevices(spec)
	}
	if err != nil {
		return state, err
	}
	state.Listener, state.Owner, err = listen(dir)
	return state, err
}

// makeDevices sets up the network namespace, and keeps its descriptors.
func (k *serverState) makeDevices(spec Spec) error {
	var s setup
	if err := s.run(spec); err != nil {
		return err
	}
	k.Files = s.files()
	k.Reply = s.reply()
	k.ResolvConf = s.resolvConf
	return nil
}
