package shim

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"os"

	"github.com/meshswarm/meshswarm/internal/fdpass"
	"github.com/meshswarm/meshswarm/netstack/sandbox"
)

// A task needs only one process beside it, because its shim takes the sandbox over:
//
//  1. The task's shim asks the sandbox's for doYield.
//  2. The sandbox's shim stops serving, and sends a yielded with all descriptors. Clients wait in the sockets' queues.
//  3. The task's shim confirms with one byte, and serves. The sandbox's shim ends, or without that byte serves again.

// yielded is the answer to doYield. Its descriptors are the container's lock and socket, the watchers, and those of the
// network.
type yielded struct {
	Watchers int             `json:"watchers"`
	Network  json.RawMessage `json:"network"`
}

const (
	ownFiles        = 2   // the lock and the socket
	maxYieldedFiles = 253 // the kernel's limit for one message
)

// runWithSandbox supervises the container. If it takes a sandbox over, it returns only when that has ended, too.
func (s *shim) runWithSandbox(terminated context.Context, lock *os.File, ln *net.UnixListener) error {
	if s.spec.TakesOver == "" {
		return s.supervise(terminated, ln)
	}
	// At a shutdown, the task keeps its network until it has stopped.
	holding, release := context.WithCancel(context.Background())
	defer release()
	held := make(chan error, 1)
	go func() { held <- s.holdSandbox(holding) }()
	err := s.supervise(terminated, ln)
	defer context.AfterFunc(terminated, release)()
	mounts := s.unmount()
	_ = lock.Close() // the container can start again
	closeAll(mounts)
	return errors.Join(err, <-held)
}

// holdSandbox takes the sandbox over once the container runs, and serves it until it ends.
func (s *shim) holdSandbox(ctx context.Context) error {
	select {
	case <-s.started:
	case <-s.ended:
		return nil
	}
	h, err := takeOver(ctx, s.spec.TakesOver)
	if err != nil { // the sandbox keeps its own process
		fmt.Fprintln(os.Stderr, "meshswarm shim: take the sandbox over:", err)
		return nil
	}
	return h.serve(ctx)
}

// takeOver gets the sandbox of a container's directory from its shim.
func takeOver(ctx context.Context, dir string) (*heldSandbox, error) {
	c, err := Client{dir}.dial(ctx)
	if err != nil {
		return nil, err
	}
	defer c.Close()
	defer context.AfterFunc(ctx, func() { c.Close() })()
	if err := send(c, request{Do: doYield}); err != nil {
		return nil, err
	}
	first := make([]byte, 1)
	n, fds, err := fdpass.Read(c, first, maxYieldedFiles)
	if err != nil {
		return nil, err
	}
	h, err := readYielded(dir, io.MultiReader(bytesOf(first[:n]), io.LimitReader(c, maxRequest)), fds)
	if err != nil {
		return nil, err
	}
	_, _ = c.Write([]byte{1}) // if that fails, the other process is gone already
	watchers := h.watchers
	h.watchers = nil
	for _, w := range watchers {
		h.addWatcher(w)
	}
	return h, nil
}

// readYielded makes a sandbox of the answer to doYield. It owns the descriptors, and closes all after an error.
func readYielded(dir string, answer io.Reader, fds []int) (_ *heldSandbox, err error) {
	var y yielded
	err = json.NewDecoder(answer).Decode(&y)
	if err == nil && (y.Watchers < 0 || y.Watchers > len(fds)-ownFiles) {
		err = errors.New("its shim has not sent it")
	}
	var spec Spec
	if err == nil {
		spec, err = ReadSpec(dir)
	}
	h := &heldSandbox{dir: dir}
	if err == nil {
		h.network, err = sandbox.Import(spec.Sandbox, y.Network, fds[ownFiles+y.Watchers:])
	}
	if err != nil {
		fdpass.Close(fds...)
		return nil, err
	}
	files := fdpass.Files(fds[:ownFiles+y.Watchers])
	defer closeAll(files[1:]) // package net has made copies
	h.lock = files[0]
	if err := h.useSockets(files[1], files[ownFiles:]); err != nil {
		_ = h.lock.Close()
		fdpass.Close(fds[ownFiles+y.Watchers:]...)
		return nil, err
	}
	return h, nil
}

// useSockets gives the sandbox its listener and its watchers. After an error, it has none.
func (h *heldSandbox) useSockets(listener *os.File, watchers []*os.File) error {
	ln, err := net.FileListener(listener)
	if err != nil {
		return err
	}
	h.ln = ln.(*net.UnixListener)
	for _, f := range watchers {
		c, err := net.FileConn(f)
		if err != nil {
			for _, w := range h.watchers {
				_ = w.Close()
			}
			return errors.Join(err, ln.Close())
		}
		h.watchers = append(h.watchers, c.(*net.UnixConn))
	}
	return nil
}

// yield sends the sandbox to the shim of its task, and reports whether that has taken it.
func (h *heldSandbox) yield(successor *net.UnixConn) (taken bool) {
	defer successor.Close()
	state, network, err := h.network.Export()
	if err != nil {
		return false
	}
	data, err := json.Marshal(yielded{Watchers: len(h.watchers), Network: state})
	if err != nil {
		return false
	}
	fds := []int{descriptor(h.lock), descriptor(h.ln)}
	for _, w := range h.watchers {
		fds = append(fds, descriptor(w))
	}
	if _, _, err := successor.WriteMsgUnix(data[:1], fdpass.Rights(append(fds, network...)...), nil); err != nil {
		return false
	}
	if _, err := successor.Write(data[1:]); err != nil {
		return false
	}
	n, _ := successor.Read(make([]byte, 1))
	return n == 1
}
