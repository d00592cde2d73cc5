package conformance

import (
	"net"
	"time"

	"golang.org/x/sys/unix"
)

const (
	// patientProbes is a number of keepalive probes that no pause of a busy machine uses up.
	patientProbes = 120
	fewProbes     = 2
)

// keepAlive sends a probe after each idle second, and gives up after count probes without an answer.
func (s stream) keepAlive(count int) {
	config := net.KeepAliveConfig{Enable: true, Idle: time.Second, Interval: time.Second, Count: count}
	s.tr.must(s.SetKeepAliveConfig(config))
}

// die makes the socket ignore all packets, as if its machine had lost power.
func (s stream) die() {
	s.awaitAcknowledgement() // or it would go on sending
	dropAll := unix.SockFilter{Code: unix.BPF_RET | unix.BPF_K, K: 0}
	s.tr.control(s, func(fd int) error {
		program := unix.SockFprog{Len: 1, Filter: &dropAll}
		return unix.SetsockoptSockFprog(fd, unix.SOL_SOCKET, unix.SO_ATTACH_FILTER, &program)
	})
}

func (s stream) setUserTimeout(limit time.Duration) {
	s.tr.setOption(s, unix.IPPROTO_TCP, unix.TCP_USER_TIMEOUT, int(limit.Milliseconds()))
}

// keepalivesToIdle: the probes are answered, and the connection still works afterwards.
func keepalivesToIdle(tr *trial, task, peer stream) outcome {
	const probes = 3
	before := task.info().Segs_in
	task.keepAlive(patientProbes)
	answered := func() bool { return task.info().Segs_in >= before+probes || task.hasEnded() }
	if !within(*longWait, answered) {
		return "the probes get no answer"
	}
	if task.hasEnded() {
		return fails
	}
	return halfClose(tr, task, peer)
}

func keepalivesToDead(_ *trial, task, peer stream) outcome {
	peer.die()
	task.keepAlive(fewProbes)
	return awaitFailure(task)
}

func keepalivesToDeadTask(tr *trial, task, peer stream) outcome {
	task.die()
	peer.keepAlive(fewProbes)

	_, err := peer.readRest(briefWait + tr.patience(silence)) // the probes themselves take briefWait
	if end := endOf(err); end != timeout && end != reset {
		return end
	}

	return fails
}

// keepalivesAfterRequest has the settings of a database client. The kernel sends no probes while the request is
// unacknowledged, so it needs the user timeout. Behind a node that acknowledges the request, the probes have to work.
func keepalivesAfterRequest(_ *trial, task, peer stream) outcome {
	peer.die()
	task.send("request")
	task.keepAlive(fewProbes)
	task.setUserTimeout(briefWait)
	return awaitFailure(task)
}

// awaitFailure reads from a connection with a dead peer. Programs treat a timeout and a reset alike.
func awaitFailure(task stream) outcome {
	_, err := task.readRest(*longWait)
	switch end := endOf(err); end {
	case timeout, reset:
		return fails
	case silence:
		return deadPeerLives
	default:
		return end
	}
}

// keepalivesAfterHalfClose: reading returns nothing more, so the task would learn of the failure from poll.
func keepalivesAfterHalfClose(tr *trial, task, peer stream) outcome {
	tr.must(peer.CloseWrite())
	_, err := task.readRest(*longWait)
	tr.must(err)
	peer.die()
	task.keepAlive(fewProbes)
	if !within(*longWait, task.hasEnded) {
		return deadPeerLives
	}
	return fails
}

func userTimeout(tr *trial, task, peer stream) outcome {
	peer.die()
	task.send("request")
	if tr.accepts(silence) { // or the timeout would also end a connection whose node is merely slow
		within(*longWait/3, task.isAcknowledged)
	}
	task.setUserTimeout(time.Second)
	_, err := task.readRest(tr.patience(silence))
	return endOf(err)
}

// linger looks for what a lingering close waits for: the acknowledgement of the data and of the FIN. The duration of a
// real close would say less, because any signal ends it.
func linger(tr *trial, task, peer stream) outcome {
	peer.die()
	task.send("the last words")
	tr.must(task.CloseWrite())
	limit := briefWait
	if tr.accepts(returns) {
		limit = *longWait / 3
	}
	if within(limit, task.isAcknowledged) {
		return returns
	}
	return waits
}
