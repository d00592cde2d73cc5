package main

import (
	"fmt"
	"os"
	"sync"
	"sync/atomic"
	"syscall"
	"time"
	"unsafe"
)

const (
	ringSlots = 64
	// slotSize puts each slot into another block of a snapshot.
	slotSize = 64 << 10
)

// ring is a file that is written only through memory, and never synced, so most writes do not change its times. Step n
// is written to slot n modulo ringSlots: at each instant the slots have the last steps. The counter follows them.
type ring struct {
	mu     sync.Mutex
	memory []byte
	step   uint64
}

func openRing() (*ring, error) {
	f, err := os.OpenFile("/files/ring", os.O_RDWR|os.O_CREATE, 0o600)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	const size = (ringSlots + 1) * slotSize
	if info, err := f.Stat(); err != nil || info.Size() != size {
		if err := f.Truncate(size); err != nil {
			return nil, err
		}
	}
	memory, err := syscall.Mmap(int(f.Fd()), 0, size, syscall.PROT_READ|syscall.PROT_WRITE, syscall.MAP_SHARED)
	if err != nil {
		return nil, err
	}
	r := &ring{memory: memory}
	for i := range uint64(ringSlots) {
		r.step = max(r.step, r.slot(i).Load())
	}
	return r, r.check()
}

// slot is atomic, so that no pause divides a write.
func (r *ring) slot(i uint64) *atomic.Uint64 {
	return (*atomic.Uint64)(unsafe.Pointer(&r.memory[i*slotSize]))
}

func (r *ring) turn() {
	for range time.Tick(10 * time.Millisecond) {
		r.mu.Lock()
		r.step++
		r.slot(r.step % ringSlots).Store(r.step)
		r.mu.Unlock()
	}
}

func (r *ring) counter() (uint64, error) { return r.slot(ringSlots).Load(), nil }

func (r *ring) commit(counter uint64) error {
	r.slot(ringSlots).Store(counter)
	return nil
}

func (r *ring) check() error {
	r.mu.Lock()
	defer r.mu.Unlock()
	for back := range min(r.step, ringSlots) {
		want := r.step - back
		if got := r.slot(want % ringSlots).Load(); got != want {
			return fmt.Errorf("damaged: the mapped file has step %d beside %d, and lacks %d", got, r.step, want)
		}
	}
	return nil
}
