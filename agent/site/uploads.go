package site

import (
	"fmt"
	"io"
	"reflect"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/meshswarm/meshswarm/internal/budget"
)

const (
	// streamWindow is how much of a body a client of HTTP/2 may send ahead. A connection has room for that in all of
	// its streams, or uploads that wait for a task would starve the one that the task reads.
	streamWindow = 1 << 20
	// uploadStep is after how many bytes of a connection its uploads are counted again.
	uploadStep = 32 << 10
)

var errParked = fmt.Errorf("too many uploads wait for tasks: %w", budget.ErrExhausted)

// uploads charges the memory budget for the request bodies of one HTTP/2 connection. It counts only the bytes that have
// arrived, and wait for a password check or a task. Reserving each body's whole window would cost a MiB for every gRPC
// call.
type uploads struct {
	any   atomic.Bool  // there are bodies
	moved atomic.Int64 // bytes that have arrived or were read since the charge was brought up to date

	mu      sync.Mutex
	bodies  []*body // the latest last
	charged budget.Claim
}

// arrivedOf returns the buffer in which net/http keeps a body of HTTP/2. It has no API for that. If a version of Go has
// no such buffer, the body counts with its whole window, and TestQuietUploadsAreCheap fails.
func arrivedOf(from io.Reader) interface{ Len() int } {
	if v := reflect.Indirect(reflect.ValueOf(from)); v.Kind() == reflect.Struct {
		if pipe := v.FieldByName("pipe"); pipe.Kind() == reflect.Pointer && !pipe.IsNil() {
			known := reflect.NewAt(pipe.Type().Elem(), pipe.UnsafePointer()).Interface()
			if buffer, ok := known.(interface{ Len() int }); ok {
				return buffer
			}
		}
	}
	return wholeWindow{}
}

type wholeWindow struct{}

func (wholeWindow) Len() int { return streamWindow }

func (c *conn) addUpload(b *body) {
	u := &c.uploads
	u.mu.Lock()
	defer u.mu.Unlock()
	u.bodies = append(u.bodies, b)
	u.any.Store(true)
	if b.arrived.Len() >= uploadStep { // its handler has started late
		c.settleUploadsLocked()
	}
}

func (c *conn) removeUpload(b *body) {
	u := &c.uploads
	u.mu.Lock()
	defer u.mu.Unlock()
	u.bodies = slices.DeleteFunc(u.bodies, func(other *body) bool { return other == b })
	u.any.Store(len(u.bodies) > 0)
	if u.charged.Bytes > 0 {
		c.settleUploadsLocked()
	}
}

// noteUploads records that n bytes have arrived on the connection, or were read from one of its bodies. After every
// uploadStep bytes it brings the charge up to date.
func (c *conn) noteUploads(n int) {
	u := &c.uploads
	if u.any.Load() && u.moved.Add(int64(n)) >= uploadStep {
		u.mu.Lock()
		defer u.mu.Unlock()
		c.settleUploadsLocked()
	}
}

// settleUploadsLocked brings the charge up to date. While the budget refuses, it ends the latest upload that waits.
func (c *conn) settleUploadsLocked() {
	u := &c.uploads
	u.moved.Store(0)
	for {
		var waiting int64
		latest := -1
		for i, b := range u.bodies {
			if n := b.arrived.Len(); n > 0 {
				waiting += int64(n)
				latest = i
			}
		}
		if u.charged.Bytes == 0 {
			u.charged = budget.Claim{Service: c.site.Load().serviceID(), Client: c.addr, Preferred: true}
		}
		more := u.charged
		more.Bytes = waiting - u.charged.Bytes
		if more.Bytes <= 0 {
			c.all.budget.Charge(more)
		} else if !c.all.budget.Admit(more) {
			u.bodies[latest].refuse(errParked)
			u.bodies = slices.Delete(u.bodies, latest, latest+1)
			continue
		}
		u.charged.Bytes = waiting
		return
	}
}
