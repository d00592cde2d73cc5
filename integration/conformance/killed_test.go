package conformance

import (
	"io"
	"time"
)

// The cases in this file are about transfers during which an agent is killed. The kernel's NAT has no such process, so
// its transfers continue.

// cut sends data without a length, so that only the way in which the connection ends tells whether all has arrived.
func cut(tr *trial, sender, receiver stream) outcome {
	const first, second = "the first half", "the second half"
	sender.send(first)
	receiver.expect(first)
	sender.awaitAcknowledgement()
	tr.awaitFault()

	_ = sender.SetDeadline(time.Now().Add(*longWait))
	if _, err := io.WriteString(sender, second); err == nil {
		_ = sender.CloseWrite() // the receiver's view counts
	}
	rest, err := receiver.readRest(tr.patience(lateReset))
	if endOf(err) != silence {
		return completed(received(second, rest, err))
	}
	_ = receiver.SetDeadline(time.Now().Add(*longWait))
	if _, err := io.WriteString(receiver, "x"); err != nil {
		return endOf(err)
	}
	more, err := receiver.readRest(*longWait)
	got := received(second, rest+more, err)
	if got == reset {
		return lateReset
	}
	return completed(got)
}

func completed(transfer outcome) outcome {
	if transfer == works {
		return continues
	}
	return transfer
}

func cutResponse(tr *trial) outcome {
	client, server := tr.connect(http10)
	return cut(tr, server, client)
}
