package netstack

import "github.com/meshswarm/meshswarm/internal/budget"

// What a splice takes of the budget, in bytes.
const (
	// hostSpliceCost is for an idle connection of the host that is joined with one of the stack, and peerSpliceCost for
	// two of the stack.
	hostSpliceCost = budget.StackConn + 6<<10
	peerSpliceCost = 2*budget.StackConn + 2<<10
	// waitingCost is for the goroutine of a direction that waits for room.
	waitingCost = goroutineCost / 2
	// leanBuffer is the size of a buffer that the budget has no room for.
	leanBuffer = 4 << 10
)

// backlogMemory pays for the buffers of one direction of a splice while data waits in them. As long as data passes
// straight through, they are empty and cost nothing. If the budget has no room, they shrink, which slows the sender
// down. Only the direction's goroutine uses it.
type backlogMemory struct {
	budget *budget.Account
	claim  budget.Claim
	// from and to are the two connections, or nil for those that are not in the stack.
	from, to *stackConn
	paid     bool
	lean     bool // the buffers have shrunk
}

func newBacklogMemory(b *budget.Account, owner budget.Claim, dst, src duplex) backlogMemory {
	m := backlogMemory{budget: b, claim: budget.Claim{Service: owner.Service, Client: owner.Client, Preferred: true}}
	m.from, _ = src.(*stackConn)
	m.to, _ = dst.(*stackConn)
	m.claim.Bytes = waitingCost
	if m.from != nil {
		m.claim.Bytes += firstReceiveBuffer
	}
	if m.to != nil {
		m.claim.Bytes += firstSendBuffer
	}
	if m.copies() {
		m.claim.Bytes += copySize
	}
	return m
}

// copies reports whether the direction joins two kernel sockets, so that its data waits in a buffer of this process.
func (m *backlogMemory) copies() bool { return m.from == nil && m.to == nil }

// piece returns how many of n available bytes the direction may move in one step.
func (m *backlogMemory) piece(n int) int {
	if !m.copies() || n <= leanBuffer {
		return n
	}
	m.pay()
	if m.lean {
		return leanBuffer
	}
	return n
}

// pay is called before the direction waits for room. A lack of memory is no refusal, so it is not counted.
func (m *backlogMemory) pay() {
	if m.paid {
		return
	}
	m.paid = m.budget.Lack(m.claim) == ""
	if m.paid {
		m.budget.Charge(m.claim)
	}
	m.setLean(!m.paid)
}

// paysForTransfer reports whether the direction has paid, and so must live to call rest. It first tries to if more than
// a message is on its way.
func (m *backlogMemory) paysForTransfer() bool {
	if m.to != nil && m.to.unacknowledged() > leanBuffer {
		m.pay()
	}
	return m.paid
}

func (m *backlogMemory) setLean(lean bool) {
	if lean == m.lean {
		return
	}
	m.lean = lean
	receive, send := int64(firstReceiveBuffer-leanBuffer), int64(firstSendBuffer-leanBuffer)
	if lean {
		receive, send = -receive, -send
	}
	if m.from != nil {
		m.from.buffers.resizeReceive(receive)
	}
	if m.to != nil {
		m.to.buffers.resizeSend(send)
	}
}

// rest is called when the source has had no data for a while. What the destination has not acknowledged by then stays
// paid for, until the direction rests again or ends.
func (m *backlogMemory) rest() {
	if m.to != nil && m.to.unacknowledged() > 0 {
		m.pay()
		return
	}
	m.setLean(false)
	m.release()
}

func (m *backlogMemory) release() {
	if m.paid {
		m.budget.Release(m.claim)
	}
	m.paid = false
}
