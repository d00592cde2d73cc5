package netstacktest

import (
	"fmt"
	"reflect"
	"strings"
	"time"

	"gvisor.dev/gvisor/pkg/tcpip/stack"
	"gvisor.dev/gvisor/pkg/tcpip/transport/tcp"
)

// Senders describes the task's TCP connections that have unacknowledged data, like the function Senders.
func (s *Stack) Senders() string { return Senders(s.stack) }

// Senders describes the TCP connections of a stack that have unacknowledged data, one on each line. One that has
// "timers []" waits for its peer, and sends nothing again by itself. gVisor has no interface for its timers, so Senders
// reads private fields.
func Senders(s *stack.Stack) string {
	var b strings.Builder
	for _, e := range s.RegisteredEndpoints() {
		if ep, ok := e.(*tcp.Endpoint); ok {
			b.WriteString(sender(ep))
		}
	}
	return b.String()
}

// timerEnabled is gVisor's timerStateEnabled.
const timerEnabled = 2

func sender(ep *tcp.Endpoint) string {
	ep.LockUser()
	defer ep.UnlockUser()
	snd := reflect.ValueOf(ep).Elem().FieldByName("snd").Elem()
	if !snd.IsValid() {
		return ""
	}
	f := snd.FieldByName
	unacked := uint32(f("SndNxt").Uint() - f("SndUna").Uint())
	if unacked == 0 {
		return ""
	}
	var timers []string
	for _, name := range []string{"resend", "probe", "reorder"} {
		if f(name+"Timer").FieldByName("state").Int() == timerEnabled {
			timers = append(timers, name)
		}
	}
	id := ep.TransportEndpointInfo.ID
	return fmt.Sprintf("%s → %s: unacknowledged %d, window %d, MSS %d, outstanding %d, cwnd %d, "+
		"fast recovery %t, RTO %s, timers %v\n", id.Local, id.Remote,
		unacked, f("SndWnd").Uint(), f("MaxPayloadSize").Int(), f("Outstanding").Int(), f("SndCwnd").Int(),
		f("FastRecovery").FieldByName("Active").Bool(), time.Duration(f("RTO").Int()), timers)
}
