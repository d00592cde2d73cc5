package device

import (
	"math"
	"runtime"
)

// directMessages is the largest batch that the reading goroutine encrypts or decrypts itself. With many processors,
// that takes about as long as waking a worker. With fewer than four, there is no limit, because they have other work:
// throughput was a tenth higher without workers.
var directMessages = func() int {
	if runtime.NumCPU() < 4 {
		return math.MaxInt
	}
	return 8
}()

// delegate lets a worker encrypt or decrypt a locked batch, which waits in its queue meanwhile. If no worker is free,
// the caller does it.
func (d *Device) delegate(b *batch) {
	select {
	case d.work <- b:
	default:
		d.crypt(b)
	}
}

// worker encrypts and decrypts batches until the device is closed.
func (d *Device) worker() {
	for {
		select {
		case b := <-d.work:
			d.crypt(b)
		case <-d.closed:
			return
		}
	}
}

// crypt encrypts or decrypts a locked batch, and unlocks it.
func (d *Device) crypt(b *batch) {
	if b.session != nil {
		b.seal(d.mtu)
	} else {
		b.open()
	}
	b.Unlock()
}

// afterCrypt returns a function that calls process once a batch is encrypted or decrypted.
func afterCrypt(process func(*batch)) func(*batch) {
	return func(b *batch) {
		b.await()
		process(b)
	}
}

// await waits for the worker that has the batch.
func (b *batch) await() {
	b.Lock()
	defer b.Unlock()
}
