package conformance

import (
	"cmp"
	"errors"
	"io"
	"math/rand/v2"

	"golang.org/x/sys/unix"
)

// The cases in this file are about the data of an open connection, and about how it ends.

// received classifies the data and the end of a transfer that should have been complete.
func received(want, got string, err error) outcome {
	switch {
	case len(got) > len(want), got != want[:len(got)]:
		return damaged
	case err == nil && got == want:
		return works
	}
	return endOf(err)
}

// halfClose: the other end sees the end of the request, and can still answer.
func halfClose(tr *trial, a, b stream) outcome {
	a.send("request")
	tr.must(a.CloseWrite())
	request, err := b.readRest(*longWait)
	if got := received("request", request, err); got != works {
		return got
	}
	b.send("answer")
	tr.must(b.Close())
	answer, err := a.readRest(*longWait)
	return received("answer", answer, err)
}

func randomText(size int) string {
	data := make([]byte, size)
	var seed [32]byte
	seed[0], seed[1] = byte(size), byte(size>>8)
	_, _ = rand.NewChaCha8(seed).Read(data)
	return string(data)
}

// slowReader: the sender fills all buffers on the way, and closes as soon as it can. The last bytes still arrive.
func slowReader(tr *trial, a, b stream) outcome {
	data := randomText(8 << 20)
	a.keepAlive(patientProbes)
	b.keepAlive(patientProbes)
	sent := make(chan error, 1)
	go func() {
		_, err := io.WriteString(a, data)
		sent <- errors.Join(err, a.Close())
	}()
	within(briefWait, func() bool { return len(sent) > 0 }) // until then, nothing is read
	got, err := b.readRest(*longWait)
	return received(data, got, cmp.Or(err, <-sent))
}

func abort(tr *trial, a, b stream) outcome {
	a.send("the first part")
	b.expect("the first part")
	a.abort()
	_, err := b.readRest(tr.patience(silence))
	return endOf(err)
}

func closeUnread(tr *trial, a, b stream) outcome {
	b.send("unread")
	tr.await("the data", func() bool { return a.queued(unix.SIOCINQ) > 0 })
	tr.must(a.Close())
	_, err := b.readRest(tr.patience(silence))
	return endOf(err)
}

// writeToClosed counts the writes until one fails. Each waits for the answer to the one before.
func writeToClosed(tr *trial, a, b stream) outcome {
	tr.must(b.Close())
	_, err := a.readRest(*longWait)
	tr.must(err)
	writes := 0
	writeFails := func() bool {
		a.awaitAcknowledgement()
		writes++
		_, err = a.Write([]byte("x"))
		return err != nil
	}
	switch {
	case !within(tr.patience(silence), writeFails):
		return silence
	case endOf(err) != reset:
		return endOf(err)
	case writes == 1:
		return "the first write fails"
	case writes == 2:
		return secondWrite
	}
	return laterWrite
}

// urgentByte sends a byte with MSG_OOB between two words.
func urgentByte(tr *trial, a, b stream) outcome {
	a.send("before")
	tr.control(a, func(fd int) error { return unix.Send(fd, []byte("!"), unix.MSG_OOB) })
	a.send("after")
	tr.must(a.CloseWrite())
	// Reading past the urgent byte would discard it.
	tr.await("the end of the data", func() bool { return b.info().State != unix.BPF_TCP_ESTABLISHED })
	urgent := make([]byte, 1)
	tr.control(b, func(fd int) error {
		_, _, _ = unix.Recvfrom(fd, urgent, unix.MSG_OOB) // it fails if there is none
		return nil
	})
	data, err := b.readRest(*longWait)
	if err == nil && data == "before!after" {
		return inline
	}
	if got := received("beforeafter", data, err); got != works {
		return got
	}
	if string(urgent) == "!" {
		return signalled
	}
	return lost
}
