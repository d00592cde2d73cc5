package relay

import (
	"net"
	"sync"
	"time"
)

const (
	// chunkSize is how much is written at once: the largest TLS record.
	chunkSize = 16 << 10
	// maxQueue is how many bytes may be queued for one connection.
	maxQueue = 1 << 20
)

// chunk is a sequence of frames that is written at once.
type chunk struct {
	frames []byte
	count  int       // of frames
	since  time.Time // when the first one was queued
}

var chunks = sync.Pool{New: func() any { return &chunk{frames: make([]byte, 0, chunkSize)} }}

func (c *chunk) release() {
	if cap(c.frames) <= chunkSize {
		c.frames, c.count = c.frames[:0], 0
		chunks.Put(c)
	}
}

// flow holds the queued frames of one party. On a relay there is a flow for each sender, and on a node for each
// receiver.
type flow struct {
	chunks []*chunk
	size   int
	codel  codel
}

// queue holds the frames that wait to be written to a connection. The flows take turns, a chunk at a time. When there
// is no room, the longest flow loses frames.
type queue struct {
	conn   net.Conn
	socket *socket // below conn; nil: it is not Batched
	// dropped is told how many frames are lost, with mu held.
	dropped func(frames int)

	mu      sync.Mutex
	flows   map[string]*flow
	turns   []string // the flows with chunks, the next one first
	size    int
	closed  bool
	writing bool          // a caller of send or run has the connection
	ready   chan struct{} // has a value when run has to take it over
}

func newQueue(c net.Conn) *queue {
	return &queue{
		conn: c, socket: takeSocket(c), dropped: func(int) {}, flows: map[string]*flow{}, ready: make(chan struct{}, 1),
	}
}

// push appends datagrams to the flow called name, each in a frame with id. The caller then calls send.
func (q *queue) push(name, id string, datagrams ...[]byte) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.closed {
		q.dropped(len(datagrams))
		return
	}
	f := q.flows[name]
	if f == nil {
		f = &flow{}
		q.flows[name] = f
	}
	for _, d := range datagrams {
		size := headerSize + len(id) + len(d)
		if q.size+size > maxQueue && !q.makeRoom(f, size) {
			q.dropped(1)
			continue
		}
		if len(f.chunks) == 0 {
			q.turns = append(q.turns, name)
		}
		c := f.last(size)
		c.frames = appendFrame(c.frames, id, d)
		c.count++
		f.size += size
		q.size += size
	}
	if len(f.chunks) == 0 {
		delete(q.flows, name)
	}
}

// last returns the flow's last chunk, or appends a new chunk if a frame of size bytes does not fit.
func (f *flow) last(size int) *chunk {
	if n := len(f.chunks); n > 0 && len(f.chunks[n-1].frames)+size <= chunkSize {
		return f.chunks[n-1]
	}
	c := chunks.Get().(*chunk)
	c.since = time.Now()
	f.chunks = append(f.chunks, c)
	return c
}

// makeRoom frees size bytes for f by dropping the oldest frames of the longest flow. It returns false if f itself would
// be the longest.
func (q *queue) makeRoom(f *flow, size int) bool {
	for q.size+size > maxQueue {
		var longest string
		for name, other := range q.flows {
			if l := q.flows[longest]; l == nil || other.size > l.size {
				longest = name
			}
		}
		if l := q.flows[longest]; l == nil || l.size <= f.size+size {
			return false
		}
		q.drop(q.take(longest))
	}
	return true
}

// take removes the first chunk of a flow, and the flow if it was the last one. The flow keeps its place in turns.
func (q *queue) take(name string) *chunk {
	f := q.flows[name]
	c := f.chunks[0]
	f.chunks = f.chunks[1:]
	f.size -= len(c.frames)
	q.size -= len(c.frames)
	if len(f.chunks) == 0 {
		delete(q.flows, name)
		for i, t := range q.turns {
			if t == name {
				q.turns = append(q.turns[:i], q.turns[i+1:]...)
				break
			}
		}
	}
	return c
}

func (q *queue) drop(c *chunk) {
	q.dropped(c.count)
	c.release()
}

// pop returns the next chunk, or nil. It drops chunks of flows that keep waiting too long, but never a flow's last.
func (q *queue) pop(now time.Time) *chunk {
	q.mu.Lock()
	defer q.mu.Unlock()
	for len(q.turns) > 0 {
		name := q.turns[0]
		f := q.flows[name]
		c := q.take(name)
		if len(q.turns) > 0 && q.turns[0] == name { // it has more
			q.turns = append(q.turns[1:], name)
		}
		if f.size > 0 && f.codel.drop(now, now.Sub(c.since)) {
			q.drop(c)
			continue
		}
		return c
	}
	return nil
}

// send starts writing what is queued, and never waits. If the connection is free, the caller writes the first batch:
// waking another goroutine would take longer.
func (q *queue) send() {
	q.mu.Lock()
	busy := q.writing
	q.writing = true
	q.mu.Unlock()
	if busy {
		return
	}
	if q.socket != nil {
		err := q.write(withoutWaiting)
		if err == nil && q.finish() {
			return
		}
	}
	q.mu.Lock()
	defer q.mu.Unlock()
	if !q.closed {
		q.ready <- struct{}{} // it is empty, because nobody was writing
	}
}

// The arguments of write: whether it waits for a connection that has no room.
const waiting, withoutWaiting = true, false

// write writes a batch.
func (q *queue) write(wait bool) error {
	for size := 0; size < batchSize; {
		c := q.pop(time.Now())
		if c == nil {
			break
		}
		n, err := q.conn.Write(c.frames)
		c.release()
		if err != nil {
			return err
		}
		size += n
	}
	if q.socket == nil {
		return nil
	}
	return q.socket.flush(wait)
}

// finish gives up the connection, unless more is queued.
func (q *queue) finish() bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.writing = q.size > 0
	return !q.writing
}

// run writes what send leaves, until the queue is closed or the connection fails.
func (q *queue) run() error {
	for range q.ready {
		for done := false; !done; done = q.finish() {
			if err := q.write(waiting); err != nil {
				return err
			}
		}
	}
	return nil
}

// close drops everything, and ends run.
func (q *queue) close() {
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.closed {
		return
	}
	q.closed = true
	q.flows, q.turns, q.size = nil, nil, 0
	close(q.ready)
}
